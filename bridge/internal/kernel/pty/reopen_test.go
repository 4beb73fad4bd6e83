package pty_test

import (
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/internal/kernel/pty"
	"github.com/serialspan/serialspan/tests/wait"
)

// reopen closes the program's handle and opens another, before the PTY learns of either.
func (l *late) reopen() {
	l.t.Helper()
	pty.DelayEvents(func() {
		_ = l.app.Close()
		l.app = app(l.t, l.Path())
	})
}

func (l *late) respond(text string) {
	l.t.Helper()
	if n, err := l.TryWrite([]byte(text)); n != len(text) || err != nil {
		l.t.Fatalf("TryWrite(%q) = %d, %v", text, n, err)
	}
}

// wantInput checks the program's unread input, once the PTY has handled all events.
func (l *late) wantInput(want string) {
	l.t.Helper()
	pty.AwaitEvents(l.t)
	l.respond(".\n")

	var got []byte
	for buf := make([]byte, 4096); len(got) == 0 || got[len(got)-1] != '\n'; {
		n, err := l.app.Read(buf)
		if err != nil {
			l.t.Fatal(err)
		}
		got = append(got, buf[:n]...)
	}
	if string(got) != want+".\n" {
		l.t.Fatalf("the program reads %q, want %q", got, want+".\n")
	}
}

func TestReopenDiscardsOldInput(t *testing.T) {
	for name, prepare := range map[string]func(*late){
		"raw":          func(*late) {},
		"line editing": func(l *late) { change(t, l.app, func(s *unix.Termios) { s.Lflag = unix.ICANON }) },
		"after a close that ends an overlap": func(l *late) {
			_ = app(t, l.Path()).Close()
			_ = l.app.Close()
			l.until(pty.Closed)
			l.begin()
		},
	} {
		t.Run(name, func(t *testing.T) {
			l := openLate(t)
			l.begin()
			prepare(l)
			for range 20 {
				l.respond("old")
				l.reopen()
				l.respond("new") // before the goroutine of inotify may have run
				l.wantInput("new")
			}
		})
	}
}

// The PTY releases its slave at the close. The program opens the terminal again before Read has seen the EIO.
func TestSlowerReopenDiscardsOldInput(t *testing.T) {
	l := openLate(t)
	l.begin()
	l.respond("old")
	_ = l.app.Close()
	pty.AwaitEvents(t)
	l.app = app(t, l.Path())
	l.wantInput("")
}

func TestReopenWithoutARecorder(t *testing.T) {
	for range pty.MaxRecorders {
		openLate(t).begin()
	}
	l := openLate(t)
	l.begin()
	l.respond("old")
	l.reopen()
	l.wantInput("")

	_ = l.app.Close()
	l.until(pty.Closed)
}

// A program that keeps the terminal open loses nothing, whatever others do.
func TestOthersKeepALoggersInput(t *testing.T) {
	visit := func(path string, access int) {
		if fd, err := unix.Open(path, access|unix.O_NOCTTY|unix.O_CLOEXEC, 0); err == nil {
			_ = unix.Close(fd)
		}
	}

	for name, others := range map[string]func(path string){
		"stty":    func(path string) { visit(path, unix.O_RDONLY) },
		"a write": func(path string) { visit(path, unix.O_WRONLY) },
		"concurrent programs": func(path string) {
			var all sync.WaitGroup
			for _, access := range []int{unix.O_RDWR, unix.O_RDWR, unix.O_RDONLY} {
				all.Go(func() {
					for range 500 {
						visit(path, access)
					}
				})
			}
			all.Wait()
		},
	} {
		t.Run(name, func(t *testing.T) {
			l := openLate(t)
			l.begin()
			for range 5 {
				l.respond("reading")
				others(l.Path())
				visit(l.Path(), unix.O_RDWR)
				l.wantInput("reading")
				l.pass() // fails on a Closed event
			}

			_ = l.app.Close()
			l.until(pty.Closed)
		})
	}
}

// The count of an adopted terminal lacks the programs that were there before.
func TestAdoptedTerminalKeepsInput(t *testing.T) {
	for _, wasKilled := range []bool{false, true} {
		before := openLate(t)
		before.begin()
		master := dupMaster(t, before.PTY)
		state := new(suspend(t, before.PTY))
		if wasKilled {
			state = nil
		}

		p, err := pty.Adopt(pty.Config{}, master, state)
		if err != nil {
			t.Fatal(err)
		}
		l := readLate(t, p)
		l.app = before.app
		l.pass()

		l.respond("reading")
		_ = app(t, l.Path()).Close()
		l.wantInput("reading")
	}
}

func TestOrderAfterAReopen(t *testing.T) {
	for name, reopen := range map[string]func(*late){
		"before the event of the close": (*late).reopen,
		"before the EIO": func(l *late) {
			_ = l.app.Close()
			pty.AwaitEvents(t)
			l.app = app(t, l.Path())
			pty.AwaitEvents(t)
		},
	} {
		l := openLate(t)
		l.begin()
		for _, calls := range orders {
			if reopen(l); !l.plays(calls, keepModes) {
				t.Errorf("reopened %s, then %q: a byte was read with the wrong baud rate", name, calls)
			}
		}
	}
}

// The program makes all its calls before Read has seen its open.
func TestOrderBeforeOpened(t *testing.T) {
	l := openLate(t)
	l.begin()
	for _, calls := range []string{"set write", "write drain set", "flush set write", "set flush write", "write drain flush set"} {
		_ = l.app.Close()
		l.until(pty.Closed)
		l.app = app(t, l.Path())
		if !l.plays(calls, keepModes) {
			t.Errorf("%q: a byte was read with the wrong baud rate", calls)
		}
	}
}

func TestClosedTerminalReleasesItsRecorder(t *testing.T) {
	r := open(t, pty.Config{})
	_ = r.openApp().Close()
	r.want(pty.Closed)
	wait.Until(t, "the recorder to end", func() bool { return pty.RecordersInUse() == 0 })
}
