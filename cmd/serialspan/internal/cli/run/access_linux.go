//go:build !portable

package run

import (
	"os"
	"os/user"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/publish"
)

// SetAccess sets the mode and the group of all PTYs. Both arguments are optional. If root gives no group, the
// PTYs get the group of the host's serial ports, because daemons such as gpsd open their port after dropping
// root privileges.
func (c *Command) SetAccess(mode client.FileMode, group string) error {
	gid, hasGID := 0, group != ""
	if hasGID {
		var err error
		if gid, err = groupID(group); err != nil {
			return client.Errorf(client.Invalid, `"getent group" lists them`, "run: this host has no group %q", group)
		}
		if !canChownTo(gid) {
			return client.Errorf(client.Invalid, "choose one of your own groups, or run it as root",
				"run: you are not allowed to assign the port to group %q", group)
		}
	} else if name, id := publish.SerialGroup(); os.Geteuid() == 0 && name != "" && canChownTo(id) {
		gid, hasGID = id, true
	}

	if mode == 0 && hasGID {
		mode = 0o660
	}
	for i := range c.Devices {
		d := &c.Devices[i]
		d.Mode = mode.Perm()
		d.GID, d.HasGID = gid, hasGID
	}
	return nil
}

func groupID(group string) (int, error) {
	if found, err := user.LookupGroup(group); err == nil {
		group = found.Gid
	}
	id, err := strconv.ParseUint(group, 10, 31)
	return int(id), err
}

// canChownTo reports whether this process may change a file's group to gid. In a container, even root may lack
// the capability, or the group may not be mapped. It tests this on a pipe, which leaves no file behind.
func canChownTo(gid int) bool {
	var pipe [2]int
	if unix.Pipe2(pipe[:], unix.O_CLOEXEC) != nil {
		return true // creating the PTY will report any error
	}
	defer unix.Close(pipe[0])
	defer unix.Close(pipe[1])
	return unix.Fchown(pipe[0], -1, gid) == nil
}
