package client

import "os"

const systemSocket = "/run/serialspan/" + socketFile

// hostService returns the service of the host's agent, if it is installed.
func hostService() (service Service, ok bool) {
	exists := func(path string) bool {
		_, err := os.Stat(path)
		return err == nil
	}

	switch {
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
