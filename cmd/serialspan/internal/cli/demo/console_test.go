package demo

import (
	"context"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

const upArrow, downArrow, rightArrow, leftArrow = "\x1b[A", "\x1b[B", "\x1b[C", "\x1b[D"

// typeInto returns what the console prints for the input.
func typeInto(c *console, input string) string {
	var decoder keyDecoder
	var output strings.Builder
	for _, b := range []byte(input) {
		output.WriteString(c.press(decoder.decode(b)))
	}
	return output.String()
}

func TestConsoleEditsLine(t *testing.T) {
	longest, toOldest := strings.Repeat("x", maxConsoleLine), strings.Repeat(upArrow, 2*maxRecalled)
	for _, test := range []struct{ name, input, want string }{
		{"insert", "ac" + leftArrow + "b", "abc"},
		{"application arrow", "ac\x1bODb", "abc"},
		{"both backspaces", "abc\x7f\b", "a"},
		{"home, delete and end", "abc\x1b[H\x1b[3~\x1b[Fd", "bcd"},
		{"edges", "\x7f\x1b[3~" + leftArrow + "a" + rightArrow + upArrow + downArrow + "b", "ab"},
		{"Ctrl-U", "abc" + leftArrow + "\x15", "c"},
		{"Ctrl-C", "abc\x03d", "d"},
		{"completion", "co\t", "colours "},
		{"ambiguous completion", "c\t", "c"},
		{"recall", "one\r\rtwo\r" + upArrow + upArrow, "one"},
		{"back to a new line", "one\r" + upArrow + downArrow, ""},
		{"oldest line", "one\r" + strings.Repeat("two\r", maxRecalled-1) + toOldest, "one"},
		{"forgotten line", "one\r" + strings.Repeat("two\r", maxRecalled) + toOldest, "two"},
		{"unknown keys", "a\x1b[1;2;3;4;5;6~\x1bOPä\x1bb", "ab"},
		{"too long", longest + "y", longest},
	} {
		var c console
		typeInto(&c, test.input)
		if c.editor.line != test.want {
			t.Errorf("%s: the line is %q, want %q", test.name, c.editor.line, test.want)
		}
	}
}

func TestConsoleCommands(t *testing.T) {
	for line, response := range map[string]string{
		"":           "",
		"help":       consoleHelp,
		"clear":      clearScreen,
		"colours":    colourChart(),
		"echo $(id)": "$(id)\r\n",
		"ls /":       red + "ls: not simulated" + plain + "; type help for a list of commands\r\n",
	} {
		for _, end := range []string{"\r", "\n", "\r\n"} {
			if got, want := typeInto(new(console), line+end), line+"\r\n"+response+consolePrompt; got != want {
				t.Errorf("%q printed %q, want %q", line+end, got, want)
			}
		}
	}
}

// The console prints without input only at its start, and while top is running.
func TestConsoleOverTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		host, port := net.Pipe()
		ended := make(chan error)
		go func() { ended <- serveConsole(ctx, port) }()

		for _, step := range []struct{ input, contains, endsWith string }{
			{"", consoleBanner, consolePrompt},
			{"top\r", enterFullScreen, (&topView{seconds: 2}).draw()},
			{upArrow + downArrow, "lan1 in the last minute", (&topView{seconds: 4, selected: 1}).draw()},
			{"q", leaveFullScreen, consolePrompt},
			{"top\r\x03", leaveFullScreen, consolePrompt},
		} {
			host.SetDeadline(time.Now().Add(2100 * time.Millisecond))
			io.WriteString(host, step.input)
			got, _ := io.ReadAll(host) // until the deadline
			if !strings.Contains(string(got), step.contains) || !strings.HasSuffix(string(got), step.endsWith) {
				t.Errorf("%q printed %q, want %q, and at the end %q", step.input, got, step.contains, step.endsWith)
			}
		}

		cancel()
		if err := <-ended; err != nil {
			t.Errorf("serveConsole returned %v after being cancelled, want nil", err)
		}
	})
}

// FuzzConsole checks that the state stays bounded, and that Ctrl-C always leads back to the prompt.
func FuzzConsole(f *testing.F) {
	f.Add([]byte("ec\tx\x1b[D\x7f\r\x1b[A\x15top\r\x1b[1;2;3;4;5;6"))
	f.Fuzz(func(t *testing.T, input []byte) {
		var c console
		var decoder keyDecoder
		for _, b := range input {
			c.press(decoder.decode(b))
		}

		if len(c.editor.line) > maxConsoleLine || len(c.editor.earlier) > maxRecalled || len(decoder.sequence) > maxKeySequence {
			t.Errorf("the state exceeds its limits: %+v, %+v", c.editor, decoder)
		}
		if got := c.press(decoder.decode(byte(keyCtrlC))); !strings.HasSuffix(got, consolePrompt) {
			t.Errorf("Ctrl-C printed %q, want the prompt", got)
		}
	})
}
