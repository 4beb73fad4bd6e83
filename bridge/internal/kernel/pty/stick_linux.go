package pty

import (
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/internal/protocol/ftdi"
	"github.com/serialspan/serialspan/bridge/line"
)

// The functions in this file give the tty of a virtual USB stick a link and initial settings, like those
// of a PTY.

// stickEntries is the common prefix of the targets of links to virtual sticks.
const stickEntries = "/dev/serial/by-id/" + ftdi.EntryPrefix

// Make points the link to target. It replaces an existing link to a terminal or a virtual stick, but
// never any other file. RemoveStale removes the link.
func (l Link) Make(target string) error { return l.make(target) }

// Preset puts the tty of a serial port into raw mode with these settings. Unlike on a PTY, HUPCL is set,
// because programs expect that of a serial port.
func Preset(path string, s line.Settings) error {
	fd, err := unix.Open(path, unix.O_RDWR|unix.O_NOCTTY|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("open %s: %w", path, err)
	}
	defer func() { _ = unix.Close(fd) }()
	t, err := unix.IoctlGetTermios(fd, unix.TCGETS2)
	if err == nil {
		makePreset(t, s)
		err = unix.IoctlSetTermios(fd, unix.TCSETS2, t)
	}
	if err != nil {
		return fmt.Errorf("set %s to %v: %w", path, s, err)
	}
	return nil
}

func makePreset(t *unix.Termios, s line.Settings) {
	start, stop := t.Cc[unix.VSTART], t.Cc[unix.VSTOP]
	makeInitial(t, s)
	t.Lflag = 0
	t.Cc[unix.VSTART], t.Cc[unix.VSTOP] = start, stop
	t.Cflag = t.Cflag&^(unix.CSIZE|unix.PARENB) | unix.HUPCL | unix.CLOCAL
	t.Cflag |= map[uint8]uint32{5: unix.CS5, 6: unix.CS6, 7: unix.CS7, 8: unix.CS8}[s.DataBits]
	t.Cflag |= map[line.Parity]uint32{
		line.ParityOdd: unix.PARENB | unix.PARODD, line.ParityEven: unix.PARENB,
		line.ParityMark: unix.PARENB | unix.PARODD | unix.CMSPAR, line.ParitySpace: unix.PARENB | unix.CMSPAR,
	}[s.Parity]
}
