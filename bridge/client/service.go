package client

// Service holds the shell commands that manage the agent under the host's init system.
type Service struct {
	Manager string // systemd, OpenRC, launchd or Windows
	Start   string
	Enable  string // starts the agent now and at every boot
	Restart string
	Log     string // prints the end of the agent's log
}

// FindService returns the service that provides a control socket. ok is false if that agent is started manually.
func FindService(socket string) (service Service, ok bool) {
	if socket != systemSocket {
		return Service{}, false
	}
	return hostService()
}
