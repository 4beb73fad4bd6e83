package publish

import (
	"fmt"
	"os/user"
	"strconv"
	"strings"

	"github.com/serialspan/serialspan/bridge/internal/kernel/port"
)

// SkipNotInDev is the Candidate.Skip of a port that the kernel has, but that is missing in /dev. This is
// normal in a container: there sysfs shows the ports of the whole host.
const SkipNotInDev = "no node"

// whyNotInDev returns why a port is missing from /dev, and how to fix that.
func whyNotInDev(path string) (why, next string) {
	if name, isTaken := strings.CutPrefix(path, "/sys/class/tty/"); isTaken {
		return "the host's " + name + " has no device node here, and /dev/" + name + " is a different device",
			"to use both, pass this one to the container under a different name in /dev"
	}
	switch port.Container() {
	case "":
		return "the kernel detected it, but " + path + " is missing", "mount devtmpfs at /dev, or start udev"
	case "lxc":
		_, gid := SerialGroup()
		return "it is not passed through to this container", fmt.Sprintf(
			"on Proxmox add the line \"dev0: %s,gid=%d\" to /etc/pve/lxc/ID.conf, and restart the container (a /dev/serial/by-id path is more stable)",
			path, gid)
	case "docker", "podman":
		return "it is not passed through to this container", fmt.Sprintf("start the container with --device %s", path)
	}
	return "it is not passed through to this container", "mount the host's /dev into the container"
}

// SerialGroup returns the name and the ID of the group whose members may use serial ports:
// dialout on most systems, uucp on Arch Linux. The name is empty if there is none.
func SerialGroup() (name string, id int) {
	for _, name := range []string{"dialout", "uucp"} {
		if group, err := user.LookupGroup(name); err == nil {
			id, err := strconv.Atoi(group.Gid)
			if err == nil {
				return name, id
			}
		}
	}
	return "", 0
}
