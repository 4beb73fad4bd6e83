package webui

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestPageKeepsCapture captures more than the device's history holds, and checks the saved file after each action.
func TestPageKeepsCapture(t *testing.T) {
	t.Parallel()
	s, board := newIngressFixture(t), lab.NewTTY(t)
	home := s.startHome(lab.Settings{})
	shed := s.startMember("shed", rules(rule("board", board, "history", "16kB", "line", "115200n81")))
	home.WaitDevice("board")
	do := s.openTab(home)

	count := 0
	printLines := func(n int) {
		t.Helper()
		for end := count + n; count < end; { // in parts that the history can hold
			var text strings.Builder
			for range min(end-count, 500) {
				count++
				fmt.Fprintf(&text, "reading %05d\r\n", count)
			}
			_, err := board.Write([]byte(text.String()))
			failOnError(t, err)
			do(fmt.Sprintf("see reading %05d", count))
		}
	}
	wantAll := func(after, file string) {
		t.Helper()
		for i := 1; i <= count; i++ {
			if line := fmt.Sprintf("reading %05d\n", i); !strings.Contains(file, line) {
				t.Fatalf("after %s, the saved file has %d lines, and lacks %q", after, strings.Count(file, "\n"), line)
			}
		}
	}

	do("device board", "press Start", "see end of history")
	printLines(2000)
	do("press Stop", "press Start", "see Enable sending")
	printLines(1)
	file := do("download Save")[0]
	wantAll("Stop and Start", file)
	if n := strings.Count(file, "reading"); n != count {
		t.Errorf("the saved file has %d readings, want each of the %d once", n, count)
	}
	wantAll("a start with the history", do("press Stop", "tick Include history", "press Start", "see start of history", "see Enable sending", "download Save")[0])

	printLines(1)
	wantAll("a new sign-in", do("hash code="+newCode(t, home), "see Starting opens the port", "download Save")[0])

	do("press Start", "see Enable sending")
	printLines(1)
	do("guarded", "follow All devices", "dialog Unsaved output", "screenshot leave", "press Stay", "closed")
	printLines(1)
	wantAll("leaving", do("follow All devices", "dialog Unsaved output", "download Save and leave", "see Recent events", "lack Serial monitor")[0])

	do("device board", "press Start", "see end of history", "lack has dropped")
	printLines(5000)
	do("see This view is full, and has dropped", "screenshot dropping", "press Clear", "lack has dropped", "follow All devices", "lack Serial monitor")

	// The monitor ends with its agent, however that ends. A command's monitor outlasts a restart.
	monitors := func() (n int) {
		sessions, err := shed.Client().Sessions(t.Context())
		failOnError(t, err)
		return len(slices.DeleteFunc(sessions, func(s client.Session) bool { return s.Kind != "monitor" }))
	}
	command, err := home.Client().OpenHistory(t.Context(), "board", 0)
	failOnError(t, err)
	defer command.Close()
	do("device board")
	for _, stop := range []func(){home.Stop, home.Kill} {
		do("tick Include history", "press Start", "see Enable sending")
		wait.Until(t, "two monitors", func() bool { return monitors() == 2 })
		stop()
		home.Start()
		do("dialog Sign in", "enter "+newCode(t, home), "signedIn")
		wait.Until(t, "only the command's monitor", func() bool { return monitors() == 1 })
		do("lack unreachable")
	}
	if status := command.Status(); status.Gaps > 0 {
		t.Errorf("the command's monitor has lost data: %+v", status)
	}
}
