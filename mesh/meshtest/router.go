package meshtest

import (
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/internal/memnet"
)

// ResetRouter makes the router of a socket from SocketBehind forget all flows. The host gets a new public port
// when it next sends, and its old one leads nowhere.
func (n *Network) ResetRouter(socket mesh.Socket) { n.hub.Forget(socket.(*memnet.UDP)) }
