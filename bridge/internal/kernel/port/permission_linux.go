//go:build !portable

package port

import (
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/registry/naming"
)

// nobodyGroup is the group of files whose real group does not exist in this container;
// user_namespaces(7).
const nobodyGroup = 65534

// denial describes a tty, and a process that may not open it.
type denial struct {
	mode  fs.FileMode // the tty's permission bits
	gid   uint32
	group string // the name of gid, or its number

	user       string // the name of the process's user, or its number
	isRoot     bool
	container  string // the result of Container
	hasSystemd bool
}

// permissionHint tells the user how to give this process permission to use a tty. cause is the error
// from opening it.
func permissionHint(path string, cause error) string {
	var info unix.Stat_t
	if unix.Stat(path, &info) != nil {
		return ""
	}

	// A file's mode causes EACCES. EPERM from open itself, which is not wrapped, comes from the device cgroup.
	if cause == unix.EPERM {
		return cgroupAdvice(Container(), unix.Major(uint64(info.Rdev)))
	}

	d := denial{
		mode:       fs.FileMode(info.Mode).Perm(),
		gid:        info.Gid,
		group:      strconv.Itoa(int(info.Gid)),
		user:       strconv.Itoa(os.Geteuid()),
		isRoot:     os.Geteuid() == 0,
		container:  Container(),
		hasSystemd: unix.Access("/run/systemd", unix.F_OK) == nil,
	}
	if found, err := user.LookupGroupId(d.group); err == nil {
		d.group = found.Name
	}
	if found, err := user.LookupId(d.user); err == nil {
		d.user = found.Username
	}
	return d.advice()
}

// advice returns the next step. It must be short, because other hosts see only 200 bytes of the whole error.
func (d denial) advice() string {
	isInContainer := d.container != ""
	isOnlyForRoot := d.mode&0o060 != 0o060 || d.gid == 0

	switch {
	case isInContainer && d.mode == 0: // a bind mount keeps the node that the kernel has deleted
		return "restart the container: the port has mode 000, probably because it was replugged"
	case isInContainer && isOnlyForRoot && d.isRoot:
		return "only the host's root has access: assign it to a group with a udev rule there, or on Proxmox pass it with dev0"
	case isOnlyForRoot:
		return "only root has access, unless a udev rule assigns it to a group"
	case d.gid == nobodyGroup && d.container == "podman":
		return "use --group-add keep-groups (Quadlet: GroupAdd=keep-groups), and add Podman's user to the port's group on the host"
	case d.gid == nobodyGroup:
		return "its group does not exist in this container: set one in the container's configuration, on Proxmox with gid="
	}
	return "the group " + d.group + " has access: " + d.howToJoinGroup()
}

// howToJoinGroup says how the process becomes a member of the tty's group.
func (d denial) howToJoinGroup() string {
	switch {
	case d.container == "docker" || d.container == "podman":
		return fmt.Sprintf("start the container with --group-add %d (Compose: group_add)", d.gid)
	case d.container == "kubernetes":
		return fmt.Sprintf("add %d to the pod's supplementalGroups", d.gid)
	case d.group == strconv.Itoa(int(d.gid)): // usermod and systemd reject a group that has no name
		return fmt.Sprintf(`create it with "groupadd -g %d serialports" as root, then see "serialspan ports" for the next step`, d.gid)
	case d.isRoot && d.hasSystemd: // systemd ignores /etc/group for a unit without User=
		return fmt.Sprintf(`add SupplementaryGroups=%s under [Service] with "systemctl edit serialspan", and restart the agent`, d.group)
	}
	return fmt.Sprintf(`run "usermod -aG %s %s" as root, log in again and restart the agent`, naming.ShellWord(d.group), naming.ShellWord(d.user))
}

// cgroupAdvice returns the next step if the device cgroup blocks a tty with this major number.
func cgroupAdvice(container string, major uint32) string {
	switch container {
	case "docker", "podman":
		return fmt.Sprintf(`start the container with --device-cgroup-rule "c %d:* rw" (Compose: device_cgroup_rules)`, major)
	case "lxc":
		return fmt.Sprintf(`add "lxc.cgroup2.devices.allow: `+
			`c %d:* rw" to the container's configuration (outside Proxmox, with = after the key), and restart it`, major)
	}
	return fmt.Sprintf("allow character devices with major number %d in the cgroup of the agent's container or service (systemd: DeviceAllow=)", major)
}
