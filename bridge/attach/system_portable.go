//go:build !linux || portable

package attach

import (
	"os"

	"github.com/serialspan/serialspan/bridge/attach/internal/local"
	"github.com/serialspan/serialspan/bridge/attach/internal/sockport"
	"github.com/serialspan/serialspan/bridge/attach/internal/streamport"
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh/problem"
)

// HasPTYs is true if this system supports attachments at a path: PTYs, virtual USB sticks and UNIX sockets.
const HasPTYs = false

// RemoveIdleLink does nothing, because this system has no PTYs.
func RemoveIdleLink([]*os.File) error { return nil }

// system refuses the kinds of attachments that need Linux.
type system struct{}

func newSystem(*Config, *remembered, func() int) system { return system{} }

// check returns an error for a kind of attachment that needs Linux. The error suggests another kind to use.
func (system) check(s client.AttachmentSpec) error {
	const rfc2217 = "attach it with rfc2217 at an address such as 127.0.0.1:2217, and give the program the URL rfc2217://127.0.0.1:2217"
	switch s.Kind() {
	case client.KindPTY:
		return client.Errorf(client.Unsupported, rfc2217, "attach %q: a PTY needs Linux", s.Device)
	case client.KindUSB:
		return client.Errorf(client.Unsupported, rfc2217, "attach %q: a virtual USB stick needs Linux", s.Device)
	case client.KindUnix:
		return client.Errorf(client.Unsupported, "attach it with tcp at an address such as 127.0.0.1:7000", "attach %q: a UNIX socket needs Linux", s.Device)
	}
	return nil
}

// newTerminal and unixSocket are never called, because check refuses their kinds.
func (system) newTerminal(*local.Attachment, Requester) local.Side       { return nil }
func (system) unixSocket(client.AttachmentSpec, Requester) sockport.Open { return nil }

func (system) keepClients(*streamport.Port, *local.Attachment)   {}
func (system) cleanUp(map[string]*attachment)                    {}
func (system) problems(map[string]*attachment) []problem.Problem { return nil }
