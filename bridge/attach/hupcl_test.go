package attach_test

import (
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/tests/wait"
)

// linesFixture is a restartFixture whose device has modem lines. The owner starts out unreachable.
type linesFixture struct {
	*restartFixture
	port *stampedPort
}

func newLinesFixture(t *testing.T, rule profile.Rule) linesFixture {
	r, port := newRestartFixtureAt(t, rule)
	return linesFixture{r, port}
}

// use opens the PTY, and waits until a byte has reached the stick.
func (b linesFixture) use() *os.File {
	b.t.Helper()
	app := b.open()
	b.writes(app)
	return app
}

func (b linesFixture) writes(app *os.File) {
	b.t.Helper()
	arrived := func() (n int) {
		for _, s := range b.port.all() {
			n += len(s.bytes)
		}
		return n
	}
	before := arrived()
	mustWrite(b.t, app, []byte("x"))
	wait.Until(b.t, "the byte arrives", func() bool { return arrived() > before })
}

// closes closes the PTY, and waits until the session is over.
func (b linesFixture) closes(app *os.File) {
	b.t.Helper()
	_ = app.Close()
	// The limit must be under 15 s: at that point the consumer drops undelivered data and becomes ready anyway.
	wait.Within(b.t, "the attachment to be ready", 10*time.Second, returns(use.Ready, func() use.State { return b.status().State }))
	b.released()
}

// wantLines checks the sequence of DTR and RTS changes since the port was opened.
func (b linesFixture) wantLines(when string, want ...string) {
	b.t.Helper()
	var have []string
	for _, happened := range b.port.Happened() {
		_, what, _ := strings.Cut(happened, " ")
		have = append(have, what)
	}
	if !slices.Equal(have, want) {
		b.t.Fatalf("%s: the outputs were set to %q, want %q", when, have, want)
	}
}

func TestHUPCL(t *testing.T) {
	for _, tt := range []struct {
		name string
		rule profile.Rule
		want []string
	}{
		{"board", profile.Rule{Kind: "board"}, []string{"none", "dtr+rts", "none"}},
		{"by the rule", profile.Rule{HUPCL: line.DriveOn}, []string{"none", "dtr+rts", "none"}},
		{"board without", profile.Rule{Kind: "board", HUPCL: line.DriveOff}, nil},
		{"radio", profile.Rule{Kind: "zwave"}, nil},
		{"RTS fixed", profile.Rule{Kind: "board", RTS: line.DriveOff}, []string{"none", "dtr", "none"}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			b := newLinesFixture(t, tt.rule)
			b.reach(true)

			first, second := b.use(), b.use()
			_ = first.Close()
			b.writes(second)
			b.wantLines("while one application is left")

			b.closes(second)
			b.closes(b.use())
			b.wantLines("after two uses", tt.want...)
			if problems := b.publisher.Problems(); len(problems) > 0 {
				t.Errorf("problems = %q, want none", problems)
			}
		})
	}
}

// TestHUPCLOnlyAtAClose: an outage, a restart, a kill, a hang-up and a detach leave the lines alone.
func TestHUPCLOnlyAtAClose(t *testing.T) {
	b := newLinesFixture(t, profile.Rule{Kind: "board"})
	b.reach(true)
	app := b.use()

	for name, disturb := range map[string]func(){
		"an outage": func() { b.reach(false); b.becomes(use.Holding); b.reach(true) },
		"a restart": b.restart,
		"a kill":    func() { b.crash(same) },
	} {
		disturb()
		b.writes(app)
		b.wantLines("after " + name)
	}

	removeHost(t, b.publisher, identity.NodeID{7}, app)
	b.closes(app)
	b.restart() // ensures that the replacement PTY exists
	app = b.use()
	b.wantLines("after a hang-up")

	if err := b.attacher.Detach(b.status().ID); err != nil {
		t.Fatal(err)
	}
	_ = app.Close()
	b.released()
	b.wantLines("after a detach")
}

// A program opens the PTY at 1200 baud and closes it (the Arduino reset) before the consumer has learned the
// device's capabilities. The modem lines must still drop.
func TestHUPCLBeforeSession(t *testing.T) {
	for name, meanwhile := range map[string]func(linesFixture){"at once": func(linesFixture) {}, "after a restart": linesFixture.restart} {
		t.Run(name, func(t *testing.T) {
			b := newLinesFixture(t, profile.Rule{Kind: "board"})
			app := b.open()
			setBaud(t, app, 1200)
			_ = app.Close()
			b.becomes(use.Waiting)
			meanwhile(b)
			b.reach(true)
			wait.Until(b.t, "the modem lines change", func() bool { return len(b.port.Happened()) > 0 })
			b.closes(app)
			b.wantLines("after the touch", "none")
			if have := b.port.Line().Baud; have != 1200 {
				t.Errorf("baud rate = %d, want 1200", have)
			}
		})
	}
}

// Some programs, such as picocom, set HUPCL themselves. This must not change modem lines that the rule sets to a
// fixed state.
func TestHUPCLOfAnApplication(t *testing.T) {
	b := newLinesFixture(t, profile.Rule{DTR: line.DriveOn, RTS: line.DriveOn})
	b.reach(true)
	app := b.use()
	editTTY(t, app, func(s *unix.Termios) { s.Cflag |= unix.HUPCL })
	b.closes(app)
	b.wantLines("after the close")
}
