package attach_test

import (
	"context"
	"errors"
	"net"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/attach"
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/tests/wait"
)

// loseCommandBeforeOpen lets a script write a command in an outage and exit. The command expires once the next program
// has opened the PTY, and meanwhile has returned.
func loseCommandBeforeOpen(t *testing.T, hangup client.Hangup, meanwhile func(*restartFixture, *os.File)) (*restartFixture, *os.File) {
	var dials sync.Mutex // while it is locked, an attempt cannot end, so the hold time cannot expire
	r := newRestartFixtureOf(t, profile.Rule{Hold: time.Second})
	r.spec.Hangup = hangup
	r.configure = func(c *attach.Config) {
		dial := c.Dial
		c.Dial = func(ctx context.Context, owner identity.NodeID) (net.Conn, error) {
			dials.Lock()
			defer dials.Unlock()
			return dial(ctx, owner)
		}
	}
	r.restart()

	script := r.open()
	mustWrite(t, script, []byte("hello"))
	wantRead(t, r.stick, []byte("hello"))

	dials.Lock()
	release := sync.OnceFunc(dials.Unlock)
	defer release()
	r.reach(false)
	mustWrite(t, script, []byte("start"))
	_ = script.Close()
	wait.Until(t, "the agent has seen the close", func() bool { return r.attacher.HasProgramClosed(r.status().ID) })

	next := r.open()
	wait.Until(t, "the agent has seen the open", func() bool { return r.attacher.HasListener(r.status().ID) })
	meanwhile(r, next)
	release()
	wait.Until(t, "the command is counted", func() bool { return r.status().Lost > 0 })
	return r, next
}

func TestListenerIsHungUpIfItsCommandExpires(t *testing.T) {
	r, listener := loseCommandBeforeOpen(t, "", func(*restartFixture, *os.File) {})
	if _, err := bridgetest.ReadExactly(listener, 1); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("the listener's read returned %v, want a hang-up", err)
	}
	if r.status().Err == nil {
		t.Error("the status gives no reason for the hang-up")
	}
}

// "stty -F PORT 9600; cat PORT" starts in an outage. The first program's time expires, but nothing is lost with it.
func TestListenerOutlastsTheProgramThatSetItsLine(t *testing.T) {
	r := newRestartFixture(t)
	r.hold = time.Second
	r.reach(false)
	r.restart()

	stty := r.open()
	setBaud(t, stty, 9600)
	wait.Until(t, "the first program waits", func() bool { return errors.Is(r.status().Err, bridgetest.ErrCut) })
	_ = stty.Close()
	wait.Until(t, "the agent has seen the close", func() bool { return r.attacher.HasProgramClosed(r.status().ID) })

	listener := r.open()
	wait.Until(t, "the hold time has expired", func() bool { return strings.Contains(r.log.String(), "hold time") })
	r.reach(true)
	r.becomes(use.Connected)
	mustWrite(t, r.stick, []byte("reading"))
	wantRead(t, listener, []byte("reading"))
}

func TestNextProgramOutlastsAnExpiredCommand(t *testing.T) {
	t.Run("it has written", func(t *testing.T) {
		r, next := loseCommandBeforeOpen(t, "", func(r *restartFixture, next *os.File) {
			mustWrite(t, next, []byte("own"))
			wait.Until(t, "the agent has seen the write", func() bool { return !r.attacher.HasListener(r.status().ID) })
		})
		r.reach(true)
		wantRead(t, r.stick, []byte("own"))
		r.wantNextCommand(next)
	})

	t.Run("hangup is never", func(t *testing.T) {
		r, next := loseCommandBeforeOpen(t, client.HangupNever, func(*restartFixture, *os.File) {})
		r.reach(true)
		r.wantNextCommand(next)
	})
}
