package attach_test

import (
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/tests/wait"
)

// control calls f with the descriptor of app.
func control(t *testing.T, app *os.File, f func(fd int) error) {
	t.Helper()
	raw, err := app.SyscallConn()
	if err == nil {
		_ = raw.Control(func(fd uintptr) { err = f(int(fd)) })
	}
	if err != nil {
		t.Fatal(err)
	}
}

// setXON returns a function for control that switches XON/XOFF on or off.
func setXON(isOn bool) func(fd int) error {
	return func(fd int) error {
		modes, err := unix.IoctlGetTermios(fd, unix.TCGETS)
		if err != nil {
			return err
		}

		modes.Iflag &^= unix.IXON | unix.IXOFF
		if isOn {
			modes.Iflag |= unix.IXON
		}
		return unix.IoctlSetTermios(fd, unix.TCSETS, modes)
	}
}

func flushOutput(fd int) error { return unix.IoctlSetInt(fd, unix.TCFLSH, unix.TCOFLUSH) }

// A device accepts one byte, and then stops the port with a stray XOFF. A program that flushes its output gets rid of the
// flow control without the wait for a printer's pause.
func TestFlushEndsWrongFlowControl(t *testing.T) {
	for name, correct := range map[string]func(*testing.T, linesFixture, *os.File){
		"flush, then settings": func(t *testing.T, _ linesFixture, app *os.File) {
			control(t, app, flushOutput)
			control(t, app, setXON(false))
		},
		"settings, then flush": func(t *testing.T, b linesFixture, app *os.File) {
			control(t, app, setXON(false))
			wait.Until(t, "the agent has the settings", func() bool { return b.status().Line.Flow == line.FlowNone })
			control(t, app, flushOutput)
		},
		"the next program": func(t *testing.T, b linesFixture, app *os.File) {
			before := b.attacher.CountControls(b.status().ID)
			control(t, app, flushOutput)
			_ = app.Close()
			wait.Until(t, "the agent has seen the close", func() bool { return b.attacher.CountControls(b.status().ID) > before })
			control(t, b.open(), setXON(false))
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := newLinesFixture(t, profile.Rule{})
			b.port.Pace()
			b.reach(true)

			app := b.open()
			control(t, app, setXON(true))
			wait.Until(t, "XON/XOFF is on", func() bool { return b.port.Line().Flow == line.FlowXONXOFF })
			b.writes(app)
			b.writes(app)
			mustWrite(t, b.port.ToDevice, []byte{0}) // the second byte stays in the driver

			began := time.Now()
			correct(t, b, app)
			wait.Until(t, "XON/XOFF is off", func() bool { return b.port.Line().Flow == line.FlowNone })
			if took := time.Since(began); took >= session.MaxFlowPause-5*time.Second {
				t.Errorf("the flow control ended after %v, want much less than a pause", took)
			}
		})
	}
}

// A program that flushes before each request sends nothing but its requests.
func TestFlushBeforeEachRequestCostsNothing(t *testing.T) {
	b := newLinesFixture(t, profile.Rule{})
	b.reach(true)
	app := b.open()
	control(t, app, setXON(true))
	b.writes(app)
	wait.Until(t, "the owner has acknowledged the settings", func() bool { return b.attacher.IsAcknowledged(b.status().ID) })

	before := b.attacher.CountControls(b.status().ID)
	for range 5 {
		control(t, app, flushOutput)
		b.writes(app)
	}
	if now := b.attacher.CountControls(b.status().ID); now != before {
		t.Errorf("%d controls were sent, want none", now-before)
	}
}
