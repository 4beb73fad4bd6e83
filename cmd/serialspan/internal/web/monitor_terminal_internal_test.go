package web

import (
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/web/terminal"
)

const cursorQuery, cursorAtHome = "\x1b[6n", "\x1b[1;1R"

var terminalRequest = tabRequest{Op: "terminal", Size: terminal.Size{Cols: 80, Rows: 24}}

func keysRequest(keys string, waited uint32) tabRequest {
	return tabRequest{Op: "keys", Data: []byte(keys), Waited: waited}
}

func (w *monitorFixture) openTerminal() *testTab {
	tab := w.watch()
	tab.ask(terminalRequest, "frame")
	return tab
}

// print lets the device send output, with a pause before and after it.
func (w *monitorFixture) print(output string) {
	time.Sleep(time.Second)
	io.WriteString(w.stick, output)
	time.Sleep(time.Second)
}

func TestTerminalDropsLateKeys(t *testing.T) {
	inMonitorFixture(t, nil, func(t *testing.T, w *monitorFixture) {
		tab := w.openTerminal()
		tab.ask(keysRequest("watching,", 0), "failed")
		tab.ask(tabRequest{Op: "open"}, "opened", "done")
		tab.ask(keysRequest("in time", 2000), "done")
		tab.ask(keysRequest("late", 2001), "failed")
		tab.ask(keysRequest("\r", 0), "failed", "released")
		w.want("in time", 1)
	})
}

func TestTerminalDropsKeysOfAStalledConnection(t *testing.T) {
	inMonitorFixture(t, nil, func(t *testing.T, w *monitorFixture) {
		tab := w.openTerminal()
		tab.ask(tabRequest{Op: "open", Clock: 50_000}, "opened", "done")
		time.Sleep(10 * time.Second)
		tab.ask(tabRequest{Op: "keys", Data: []byte("in time"), Clock: 58_100}, "done")
		time.Sleep(10 * time.Second)
		tab.ask(tabRequest{Op: "keys", Data: []byte("late"), Clock: 67_900}, "failed", "released")
		w.want("in time", 1)
	})
}

func TestTerminalRespondsOnlyWhileSendingAlone(t *testing.T) {
	inMonitorFixture(t, func(w *monitorFixture) { w.Share = true }, func(t *testing.T, w *monitorFixture) {
		tab := w.openTerminal()
		w.print(cursorQuery)
		tab.ask(tabRequest{Op: "open", Shared: true}, "opened", "done")
		w.want("", 2)

		w.print(cursorQuery)
		w.want(cursorAtHome, 2)

		program := w.openProgram()
		w.writers.Add(1)
		w.print(cursorQuery)
		w.want(cursorAtHome, 3)

		program.Close()
		w.writers.Add(-1)
		w.print(cursorQuery)
		w.want(cursorAtHome+cursorAtHome, 2)
	})
}

func TestTerminalReplaysWithoutResponding(t *testing.T) {
	inMonitorFixture(t, nil, func(t *testing.T, w *monitorFixture) {
		tab := w.watch()
		tab.ask(tabRequest{Op: "open"}, "opened", "done")
		w.print("recent" + cursorQuery)

		tab.ask(tabRequest{Op: "terminal", Size: terminalRequest.Size, Data: []byte("restored," + cursorQuery)})
		if got := (<-tab.messages).Frame.Changed[0]; len(got) != 1 || got[0].Text != "restored,recent" {
			t.Errorf("the first row is %+v, want restored,recent", got)
		}
		time.Sleep(time.Second)
		w.want("", 2)
	})
}

func TestTerminalIgnoresAQueryBehindABacklog(t *testing.T) {
	inMonitorFixture(t, nil, func(t *testing.T, w *monitorFixture) {
		tab := w.openTerminal()
		tab.ask(tabRequest{Op: "open"}, "opened", "done")
		tab.isFrozen.Store(true)
		w.print(strings.Repeat("\x00", 50_000))
		w.print(cursorQuery)

		time.Sleep(3 * time.Second)
		tab.isFrozen.Store(false)
		time.Sleep(time.Minute)
		w.want("", 2)

		w.print(cursorQuery)
		w.want(cursorAtHome, 2)
	})
}

func TestTerminalResponsesAreLimitedAndAreNoInput(t *testing.T) {
	inMonitorFixture(t, nil, func(t *testing.T, w *monitorFixture) {
		tab := w.openTerminal()
		tab.ask(tabRequest{Op: "open"}, "opened", "done")
		time.Sleep(4 * time.Minute)
		w.print(strings.Repeat(cursorQuery, 100))
		w.print(cursorQuery)
		w.want(strings.Repeat(cursorAtHome, 11), 2)

		time.Sleep(time.Minute)
		w.want(strings.Repeat(cursorAtHome, 11), 1)
	})
}

func TestTerminalLimits(t *testing.T) {
	inMonitorFixture(t, nil, func(t *testing.T, w *monitorFixture) {
		var last *testTab
		for range 4 {
			last = w.openTerminal()
		}
		for _, size := range []terminal.Size{{}, {Cols: 201, Rows: 60}, {Cols: 200, Rows: 61}} {
			last.ask(tabRequest{Op: "terminal", Size: size}, "no terminal")
		}
		last.ask(tabRequest{Op: "terminal", Size: terminal.Size{Cols: 200, Rows: 60}}, "frame")

		extra := w.watch()
		extra.ask(terminalRequest, "no terminal")
		last.conn.CloseNow()
		time.Sleep(time.Second)
		extra.ask(terminalRequest, "frame")
	})
}

func TestRemoteClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clock := remoteClock{local: time.Now()}
		if got := clock.timeOf(-time.Millisecond); !got.IsZero() {
			t.Errorf("an event of the history has the time %v, want none", got)
		}

		time.Sleep(10 * time.Hour)
		if age := time.Since(clock.timeOf(10*time.Hour - 5*time.Second)); age != 0 {
			t.Errorf("with a slow clock on the owner, a prompt event is %v old, want 0", age)
		}
	})
}

func TestPacerGivesATenthOfTheTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p pacer
		took := func(steps int) time.Duration {
			began := time.Now()
			for range steps {
				p.do(t.Context(), func() { time.Sleep(100 * time.Microsecond) })
			}
			return time.Since(began)
		}

		if got := took(10); got != time.Millisecond {
			t.Errorf("the first millisecond of work took %v, want no pause", got)
		}
		if got := took(1000); got.Round(10*time.Millisecond) != time.Second {
			t.Errorf("100 ms of work took %v, want 1s", got)
		}
	})
}
