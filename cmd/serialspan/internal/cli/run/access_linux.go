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

// SetAccess sets the mode and the group of all PTYs; both may be zero. Root's PTYs get the group of the
// host's serial ports, since daemons such as gpsd open their port after they have given up root.
func (c *Command) SetAccess(mode client.FileMode, group string) error {
	gid, hasGID := 0, group != ""
	if hasGID {
		var err error
		if gid, err = groupID(group); err != nil {
			return client.Errorf(client.Invalid, `"getent group" lists them`, "run: this host has no group %q", group)
		}
		if !canChownTo(gid) {
			return client.Errorf(client.Invalid, "choose one of your own groups, or run it as root", "run: you are not allowed to assign the port to group %q", group)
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

// canChownTo reports whether this process may give a file to a group. In a container root may lack the
// capability, or the group. A pipe is a file that leaves nothing behind.
func canChownTo(gid int) bool {
	var pipe [2]int
	if unix.Pipe2(pipe[:], unix.O_CLOEXEC) != nil {
		return true // the PTY will tell
	}
	defer unix.Close(pipe[0])
	defer unix.Close(pipe[1])
	return unix.Fchown(pipe[0], -1, gid) == nil
}
