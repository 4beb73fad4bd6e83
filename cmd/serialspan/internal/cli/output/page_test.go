package output

import (
	"bytes"
	"io"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/terminal/terminaltest"
	"github.com/serialspan/serialspan/tests/wait"
)

func TestWrapped(t *testing.T) {
	for name, test := range map[string]struct {
		text string
		want []string
	}{
		"short":            {"one two", []string{"one two"}},
		"at a space":       {"one two three four five six", []string{"one two three four", "five six"}},
		"a command":        {`then run "serialspan ports" there`, []string{"then run", `"serialspan ports"`, "there"}},
		"a long quotation": {`say "one two three four five six seven"`, []string{`say "one two three`, `four five six seven"`}},
		"a long path":      {"see /dev/serial/by-id/usb-Silicon_Labs here", []string{"see", "/dev/serial/by-id/usb-Silicon_Labs", "here"}},
	} {
		if have := wrapped(test.text, 20); !slices.Equal(have, test.want) {
			t.Errorf("%s: wrapped to %q, want %q", name, have, test.want)
		}
	}
}

// Wrapping never splits a command. If it were pasted, a shell would run the second line as a separate command.
func TestCommandStaysInOneLine(t *testing.T) {
	for _, row := range []struct{ before, command, after string }{
		{"wait, or remove the attachment: ", `serialspan detach '/srv/a b;  c, d/it'\''s here'`, "; then look at it again"},
		{"to use it: ", "serialspan accept zone=garage,kind=zwave --socket /run/a/long/path", ", and look at it again"},
		{"then type `serialspan accept ", "'zone=the garage of the other house'", "` and look at it again"},
	} {
		for width := 20; width < 80; width++ {
			text := row.before + row.command + row.after
			lines := wrapped(text, width)
			if !strings.Contains(strings.Join(lines, "\n"), row.command) || strings.Join(lines, " ") != text || len(lines) < 2 {
				t.Errorf("width %d: wrapped to %q, want the same text on several lines with the command intact", width, lines)
			}
		}
	}
}

func TestNoColour(t *testing.T) {
	_, program := terminaltest.Open(t)
	t.Setenv("TERM", "xterm")
	for _, test := range []struct {
		noColor, term string
		w             io.Writer
		want          bool
	}{
		{"", "xterm", program, true}, {"1", "xterm", program, false}, {"", "dumb", program, false}, {"", "xterm", &bytes.Buffer{}, false},
	} {
		t.Setenv("NO_COLOR", test.noColor)
		t.Setenv("TERM", test.term)
		if p := NewPage(test.w); p.colour != test.want {
			t.Errorf("%+v: colour is %v, want %v", test, p.colour, test.want)
		}
	}
}

// TestRedrawFitsRows: a list that is longer than the terminal does not scroll.
func TestRedrawFitsRows(t *testing.T) {
	p := &Page{Rows: 5}
	for range 20 {
		p.Line("a", "b")
	}
	var out bytes.Buffer
	if err := p.Redraw(&out, true); err != nil {
		t.Fatal(err)
	}
	if lines := strings.Count(out.String(), "\n"); lines != 4 || !strings.Contains(out.String(), "… 17 more lines") {
		t.Errorf("got %d lines, want 4 with a count of the 17 omitted: %q", lines, out.String())
	}
}

func TestTableFitsTerminal(t *testing.T) {
	person, program := terminaltest.Open(t)
	wait.CloseIfHung(t, "the terminal", person)
	terminaltest.Resize(t, program, 40)
	table := Table{Header: []string{"NAME", "NODE"}}
	table.Add(strings.Repeat("x", 60), "bad\x1b[31m\nnode")
	shown := NewPage(program)
	table.Write(shown)
	shown.Write(program, io.Discard)

	seen := make([]byte, 1000)
	var all string
	for strings.Count(all, "\n") < 2 {
		n, err := person.Read(seen)
		if err != nil {
			t.Fatal(err)
		}
		all += string(seen[:n])
	}

	for line := range strings.Lines(all) {
		if utf8.RuneCountInString(strings.TrimRight(line, "\r\n")) > 40 || strings.Contains(line, "\x1b") {
			t.Errorf("line %q is wider than 40 columns or contains an escape sequence", line)
		}
	}
}
