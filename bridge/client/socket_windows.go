package client

import (
	"context"
	"errors"
	"net"

	"github.com/serialspan/serialspan/mesh/system"
)

const (
	systemSocket = system.HostPipe
	// nextWithoutAccess is the next step for a user who may not open the pipe.
	nextWithoutAccess = "run it as an elevated administrator, or ask one to set control.group to your user or group"
)

// userSocket returns the default socket for a user without elevation.
func userSocket() string { return `\\.\pipe\serialspan-` + system.UserSID() }

func socketExists(path string) bool { return system.PipeExists(path) }

func dialSocket(ctx context.Context, path string) (net.Conn, error) {
	conn, err := system.DialPipe(ctx, path)
	if errors.Is(err, system.ErrForeignPipe) {
		return nil, Errorf(Refused, "stop that user's program, or set control.socket to a different path", "open control socket %s: %v", path, err)
	}
	return conn, err
}

// hostService returns the service of the host's agent, if it is installed. Its commands are for PowerShell.
func hostService() (service Service, ok bool) {
	if system.Installer() == "" {
		return Service{}, false
	}
	return Service{
		Manager: "Windows",
		Start:   "Start-Service " + system.ServiceName,
		Enable:  "serialspan service install",
		Restart: "Restart-Service " + system.ServiceName,
		Log:     "Get-Content -Tail 20 $env:ProgramData/SerialSpan/serialspan.log",
	}, true
}
