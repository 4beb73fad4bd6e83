package client

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/serialspan/serialspan/mesh/system"
)

// SocketVariable is the environment variable with the path of the control socket.
const SocketVariable = "SERIALSPAN_CONTROL_SOCKET"

// maxSocketPath is the longest path of a UNIX socket, in bytes: sun_path of unix(7) without its final
// zero.
const maxSocketPath = 107

// configured reports whether the service has a configuration. Without one, systemd does not start the
// service, and reports no error.
func configured() bool {
	_, err := os.Stat(filepath.Join(system.ConfigDir(), "serialspan.yaml"))
	return !errors.Is(err, fs.ErrNotExist)
}

// StartCommand returns the command that starts the agent of a control socket.
func StartCommand(socket string) string {
	if service, ok := FindService(socket); ok {
		return service.Start
	}
	return "serialspan agent"
}

// DefaultSocket returns the path at which an agent of the current user creates its control socket. For
// root it is /run/serialspan/agent.sock, or below /var/run on macOS and FreeBSD. For other users it is
// $XDG_RUNTIME_DIR/serialspan/agent.sock, or else /tmp/serialspan-UID/agent.sock. On Windows the socket is
// a named pipe, and an elevated administrator counts as root.
func DefaultSocket() string {
	if system.IsAdmin() {
		return systemSocket
	}
	return userSocket()
}

// FindSocket returns the path of the control socket to use. $SERIALSPAN_CONTROL_SOCKET takes precedence,
// followed by DefaultSocket. If DefaultSocket does not exist, but root's agent has a socket or is
// installed as a service, FindSocket returns the path of root's socket.
func FindSocket() string {
	if socket := os.Getenv(SocketVariable); socket != "" {
		return socket
	}
	own := DefaultSocket()
	if socketExists(own) {
		return own
	}
	_, installed := FindService(systemSocket)
	if socketExists(systemSocket) || installed {
		return systemSocket
	}
	return own
}

// ShortSocketPath returns a short path to the UNIX socket at path. unix(7) allows 107 bytes, but a path in
// $TMPDIR or a home directory may be longer. The short path works only in this process, and only until
// done is called. On systems other than Linux, path is returned unchanged.
func ShortSocketPath(path string) (short string, done func(), err error) {
	if len(path) <= maxSocketPath {
		return path, func() {}, nil
	}
	return shortSocketPath(path)
}
