package client

import "os"

// Service has the shell commands for the agent that the host's init system runs.
type Service struct {
	Manager string // systemd or OpenRC
	Start   string
	Enable  string // starts it now, and whenever the host starts
	Restart string
	Log     string // prints the end of its log
}

// FindService returns the service behind a control socket. ok is false if a person starts that agent.
func FindService(socket string) (service Service, ok bool) {
	exists := func(path string) bool {
		_, err := os.Stat(path)
		return err == nil
	}
	switch {
	case socket != systemSocket:
	case exists("/etc/init.d/serialspan") && exists("/sbin/openrc-run"):
		return Service{
			Manager: "OpenRC",
			Start:   "rc-service serialspan start",
			Enable:  "rc-update add serialspan default && rc-service serialspan start",
			Restart: "rc-service serialspan restart",
			Log:     "tail /var/log/serialspan.log",
		}, true
	case exists("/etc/systemd/system/serialspan.service") || exists("/usr/lib/systemd/system/serialspan.service"):
		return Service{
			Manager: "systemd",
			Start:   "systemctl start serialspan",
			Enable:  "systemctl enable --now serialspan",
			Restart: "systemctl restart serialspan",
			Log:     "journalctl -u serialspan",
		}, true
	}
	return Service{}, false
}
