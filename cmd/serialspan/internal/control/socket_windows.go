package control

import (
	"errors"
	"fmt"
	"io/fs"
	"net"

	"github.com/serialspan/serialspan/mesh/system"
)

// socketListener is a named pipe.
type socketListener struct{ net.Listener }

// listen creates the control pipe. group is a user or group that may use it. The user who installed the
// service may also use the pipe of the host's agent. The mode is ignored, because the configuration
// rejects it on Windows.
func listen(path string, _ fs.FileMode, group string) (*socketListener, error) {
	var accounts []string
	if group != "" {
		accounts = append(accounts, group)
	}
	if installer := system.Installer(); installer != "" && path == system.HostPipe {
		accounts = append(accounts, installer)
	}
	listener, err := system.ListenPipe(path, accounts...)
	if err != nil {
		return nil, fmt.Errorf("create control socket %s: %w", path, err)
	}
	return &socketListener{listener}, nil
}

// CheckGroup returns an error if the control pipe at path could not be given to the user or group.
func CheckGroup(path, group string) error {
	trial, err := system.ListenPipe(path+".check", group)
	if err != nil {
		return err
	}
	return trial.Close()
}

// remove closes the listener. The pipe disappears when its last connection closes.
func (l *socketListener) remove() { l.Close() }

// callerOn identifies the process at the other end of a connection.
func callerOn(conn net.Conn) Caller {
	if pipe, ok := conn.(system.PipeConn); ok {
		return Caller{User: pipe.Caller()}
	}
	return Caller{User: system.UnknownUser}
}

// groupID always fails, because attachments are never files on Windows.
func groupID(string) (int, error) { return 0, errors.ErrUnsupported }
