package pty_test

import (
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/internal/kernel/pty"
	"github.com/serialspan/serialspan/tests/wait"
)

// inMaster returns how many bytes are in the master's read buffer.
func (l *late) inMaster() (n int) {
	raw, err := l.SyscallConn()
	if err == nil {
		_ = raw.Control(func(fd uintptr) { n, err = unix.IoctlGetInt(int(fd), unix.TIOCINQ) })
	}
	if err != nil {
		l.t.Fatal(err)
	}
	return n
}

// The kernel reports a flush ahead of the bytes that were written before it.
func TestFlushCountsEarlierBytes(t *testing.T) {
	for calls, want := range map[string]int{
		"write flush": 5, "write flush set": 5, "write set flush": 5,
		"flush": 0, "flush write": 0, "set flush write": 0,
	} {
		t.Run(calls, func(t *testing.T) {
			l := openLate(t)
			l.begin()
			l.awaitSlave()

			for call := range strings.FieldsSeq(calls) {
				switch call {
				case "write":
					write(t, l.app, []byte("hello"))
					wait.Until(t, "a flush can no longer discard the bytes", func() bool { return l.inMaster() == 5 })
				case "set":
					change(t, l.app, baud(unix.BOTHER, 1234))
				case "flush":
					if err := unix.IoctlSetInt(int(l.app.Fd()), unix.TCFLSH, unix.TCOFLUSH); err != nil {
						t.Fatal(err)
					}
				}
			}

			n, e, err := l.Read(make([]byte, 64))
			if err != nil || !e.What.Has(pty.PurgeOutput) || e.Flushed != want {
				t.Errorf("Read = %d, %+v, %v; want a purge of %d bytes", n, e, err, want)
			}
		})
	}
}
