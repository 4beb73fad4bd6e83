package lab

import (
	"encoding/binary"
	"fmt"
	"testing"

	"golang.org/x/sys/unix"
)

// AnnounceTTY makes the kernel send a uevent to the programs on this host, as it does when a tty comes or goes.
// action is "add" or "remove". Without it, an agent notices a change of a fake /sys only at its next scan.
func (h *Host) AnnounceTTY(tb testing.TB, action, name string) {
	tb.Helper()
	event := fmt.Sprintf("%[1]s@/class/tty/%[2]s\x00ACTION=%[1]s\x00SUBSYSTEM=tty\x00DEVNAME=%[2]s\x00", action, name)
	header := unix.NlMsghdr{Len: uint32(unix.NLMSG_HDRLEN + len(event)), Type: unix.NLMSG_MIN_TYPE, Flags: unix.NLM_F_REQUEST}

	// The kernel passes the message on as its own, but only within the sender's network namespace.
	err := h.Do(func() error {
		message, err := binary.Append(nil, binary.NativeEndian, header)
		if err != nil {
			return err
		}
		fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, unix.NETLINK_KOBJECT_UEVENT)
		if err != nil {
			return err
		}
		defer unix.Close(fd)
		return unix.Sendto(fd, append(message, event...), 0, &unix.SockaddrNetlink{Family: unix.AF_NETLINK})
	})
	if err != nil {
		tb.Fatalf("send a uevent on %s: %v", h.Name, err)
	}
}
