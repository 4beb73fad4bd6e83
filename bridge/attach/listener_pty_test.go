package attach_test

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/attach"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/tests/wait"
)

// As in "echo QUERY >PORT; head -1 PORT", on a link with a round trip of 0.3 s. The device responds at once, so its
// response would arrive before a second session could begin.
func TestListenerGetsTheResponseOfAClosedProgram(t *testing.T) {
	r := newRestartFixture(t)
	r.configure = func(c *attach.Config) {
		dial := c.Dial
		c.Dial = func(ctx context.Context, owner identity.NodeID) (net.Conn, error) {
			far, err := dial(ctx, owner)
			if err != nil {
				return nil, err
			}
			mine, near := net.Pipe()
			r.serving.Go(func() { bridgetest.CopyDelayed(far, near, 150*time.Millisecond) })
			r.serving.Go(func() { bridgetest.CopyDelayed(near, far, 150*time.Millisecond) })
			return mine, nil
		}
	}
	r.restart()

	// A round counts only if this process has been as quick as a shell.
	wait.Until(t, "a quick round", func() bool {
		echo, began := r.open(), time.Now()
		mustWrite(t, echo, []byte("Q\n"))
		_ = echo.Close()
		time.Sleep(20 * time.Millisecond) // the kernel does not report a close that an open follows at once
		head := r.open()
		isQuick := time.Since(began) < 60*time.Millisecond

		wantRead(t, r.stick, []byte("Q\n"))
		if isQuick {
			mustWrite(t, r.stick, []byte("7\n"))
			wantRead(t, head, []byte("7\n"))
		}
		_ = head.Close()
		r.becomes(use.Ready)
		return isQuick
	})
}
