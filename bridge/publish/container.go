package publish

import (
	"fmt"
	"os"
	"os/user"
	"strconv"
	"strings"
)

// SkipNotInDev is the Candidate.Skip of a port that the kernel has, but that is missing in /dev. This is
// normal in a container: there sysfs shows the ports of the whole host.
const SkipNotInDev = "no node"

// whyNotInDev returns why a port is missing from /dev, and how to fix that.
func whyNotInDev(path string) (why, next string) {
	if name, isTaken := strings.CutPrefix(path, "/sys/class/tty/"); isTaken {
		return "the host's " + name + " has no device node here, and /dev/" + name + " is a different device", "to use both, pass this one to the container under a different name in /dev"
	}
	switch container() {
	case "":
		return "the kernel detected it, but " + path + " is missing", "mount devtmpfs at /dev, or start udev"
	case "lxc":
		_, gid := SerialGroup()
		return "it is not passed through to this container", fmt.Sprintf(
			"on Proxmox add the line \"dev0: %s,gid=%d\" to /etc/pve/lxc/ID.conf, and restart the container (a /dev/serial/by-id path is more stable)", path, gid)
	case "docker", "podman":
		return "it is not passed through to this container", fmt.Sprintf("start the container with --device %s", path)
	}
	return "it is not passed through to this container", "mount the host's /dev into the container"
}

// container returns the kind of container in which this process runs, using systemd's names. It returns
// "" outside a container.
func container() string {
	if kind, err := os.ReadFile("/run/systemd/container"); err == nil {
		return strings.TrimSpace(string(kind))
	}
	if environment, err := os.ReadFile("/proc/1/environ"); err == nil {
		for variable := range strings.SplitSeq(string(environment), "\x00") {
			if kind, ok := strings.CutPrefix(variable, "container="); ok {
				return kind
			}
		}
	}
	for _, mark := range []struct{ path, kind string }{{"/.dockerenv", "docker"}, {"/run/.containerenv", "podman"}, {"/var/run/secrets/kubernetes.io", "kubernetes"}} {
		if _, err := os.Stat(mark.path); err == nil {
			return mark.kind
		}
	}
	return ""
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
