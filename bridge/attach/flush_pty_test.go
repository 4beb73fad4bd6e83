package attach_test

import (
	"bytes"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/tests/wait"
)

func flushInput(t *testing.T, app *os.File) {
	t.Helper()
	raw, err := app.SyscallConn()
	if err == nil {
		_ = raw.Control(func(fd uintptr) { err = unix.IoctlSetInt(int(fd), unix.TCFLSH, unix.TCIFLUSH) })
	}
	if err != nil {
		t.Fatal(err)
	}
}

// becomesReadable reports whether app becomes readable within 50 ms.
func becomesReadable(app *os.File) (is bool) {
	raw, _ := app.SyscallConn() // flushInput has already checked this error
	_ = raw.Control(func(fd uintptr) {
		n, _ := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 50)
		is = n > 0
	})
	return is
}

// The device sends data after the program has flushed its input, but before the owner can know about the flush.
// The program must receive all of that data.
func TestFlushKeepsLaterData(t *testing.T) {
	b := newLinesFixture(t, profile.Rule{})
	b.reach(true)
	app := b.use()
	taken, letGo := b.port.Slow()
	b.reach(false)
	flushInput(t, app)
	mustWrite(t, b.port.FromDevice, []byte("one "))
	wait.Receive(t, "the owner's read", taken)
	mustWrite(t, b.port.FromDevice, []byte("two ")) // stays in the driver's buffer
	b.reach(true)
	b.writes(app) // ensures that both agents have handled the flush
	close(letGo)
	mustWrite(t, b.port.FromDevice, []byte("end "))
	wantRead(t, app, []byte("one two "))
}

// An input flush discards all unread data, including data that is still queued in the agent.
func TestFlushDropsBacklog(t *testing.T) {
	b := newLinesFixture(t, profile.Rule{})
	b.reach(true)
	app := b.use()
	for _, size := range []int{100, 24 << 10, 100 << 10} {
		all := b.status().Received + uint64(size)
		mustWrite(t, b.port.FromDevice, bytes.Repeat([]byte("o"), size))
		wait.Until(t, "the old bytes arrive", func() bool { return b.status().Received == all })

		b.reach(false)
		b.becomes(use.Holding) // ensures that the stream reader has delivered its last frame
		flushInput(t, app)
		if becomesReadable(app) {
			t.Errorf("backlog of %d bytes: the PTY is readable after the flush, want it empty", size)
		}

		b.reach(true)
		b.writes(app) // ensures that both agents have handled the flush
		mustWrite(t, b.port.FromDevice, []byte("new"))
		wantRead(t, app, []byte("new"))
	}
}
