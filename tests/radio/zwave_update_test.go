package radio

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/nodejs"
	"github.com/serialspan/serialspan/tests/internal/zwavetest"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestZWaveUpdate backs up a stick's memory and updates its firmware with the assist enabled. The boot loader uses
// XMODEM instead of the Serial API, so the assist must turn itself off until the next open.
func TestZWaveUpdate(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	lab.NeedTools(t, "node", "npm")
	modules := nodejs.Modules(t)
	ways := zwaveWays(true)
	openZWaveWays(t, modules, ways)

	for i, way := range ways {
		t.Run(way.String(), func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), wait.Limit)
			defer cancel()
			dir := t.TempDir()
			cmd := nodejs.Command(ctx, t, way.agent.Host(), modules, "zwave_update.cjs", way.path, dir)
			var stderr bytes.Buffer
			cmd.Stderr = &stderr
			out, err := cmd.Output()
			if err != nil {
				t.Fatalf("run zwave_update.cjs: %v\n%s%s\n%s", err, out, &stderr, zwavetest.DriverLog(dir))
			}

			for _, what := range []string{"memory", "firmware"} {
				if have, want := lineOf(string(out), what), lineOf(way.stick.Output.String(), what); have != want || have == "" {
					t.Errorf("%s: the program reports %q and the stick %q, want them equal and non-empty", what, have, want)
				}
			}
			if n := strings.Count(way.agent.Log(), "assist is off until the next open"); n != i+1 {
				t.Errorf("the agent has said %d times that assist is off, want %d", n, i+1)
			}

			driveStick(t, way.agent.Host(), modules, way.path, 5)
		})
	}
}

// lineOf returns the first line of the text that begins with the word.
func lineOf(text, word string) string {
	for line := range strings.Lines(text) {
		if strings.HasPrefix(line, fmt.Sprint(word, " ")) {
			return strings.TrimSpace(line)
		}
	}
	return ""
}
