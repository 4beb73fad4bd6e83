package mesh

import (
	"context"
	"net"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/contact"
	"github.com/serialspan/serialspan/mesh/internal/paths"
	"github.com/serialspan/serialspan/mesh/internal/websocket"
)

// WebSocket is how a node uses WebSockets, the last resort where UDP is blocked. With the zero value
// it accepts none, and dials those of others when it needs them.
type WebSocket struct {
	// Listener gets the connections of other members, with or without TLS. Run closes it.
	// Default: none are accepted.
	Listener net.Listener
	// URL is where others reach Listener, at most roster.MaxURL bytes. The node's record has it.
	// Default: only members that have a URL in Config.Join use Listener.
	URL string
	// Dial opens a connection; for package meshtest. Default: TCP, through the proxy that
	// HTTPS_PROXY names.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
}

// IsURL reports whether a join address is the URL of a WebSocket.
func IsURL(address string) bool { return websocket.IsURL(address) }

// AskSecretVia is AskSecret by UDP and through a WebSocket to url, both at once. It returns the
// join address that answered first. If neither does, the error says why the WebSocket failed.
func AskSecretVia(ctx context.Context, socket Socket, i identity.Invitation, url, name string) (identity.Secret, string, error) {
	return contact.AskSecretVia(ctx, socket, i, url, name)
}

func (m *Mesh) webSockets() paths.WebSockets {
	return paths.WebSockets{
		Listener: m.cfg.WebSocket.Listener, Dial: m.cfg.WebSocket.Dial,
		DialKeys:   func() [][32]byte { return m.contact.DialKeys() },
		AcceptKeys: func() [][32]byte { return m.contact.AcceptKeys() },
	}
}
