package terminal

import (
	"encoding/json"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"strings"
	"testing"
	"unicode"
	"unicode/utf8"

	"github.com/charmbracelet/x/ansi"
)

var smallest, largest = Size{MinCols, MinRows}, Size{MaxCols, MaxRows}

// viewer applies frames as a browser tab does.
type viewer struct {
	*Terminal
	t         *testing.T
	latest    State
	rows      map[int]Row
	onScroll  func(Row)
	responses string
}

func newViewer(t *testing.T, size Size) *viewer {
	return &viewer{Terminal: New(size), t: t, rows: map[int]Row{}, onScroll: func(Row) {}}
}

func (v *viewer) write(output string) {
	for rest := []byte(output); len(rest) > 0; {
		var response string
		rest, response = v.Step(rest)
		v.responses += response
		if v.HasBacklog() {
			v.draw()
		}
	}
	v.draw()
}

func (v *viewer) draw() {
	for hasMore := true; hasMore; {
		var frame *Frame
		if frame, hasMore = v.NextFrame(); frame == nil {
			continue
		}

		if message, _ := json.Marshal(frame); len(message) > 200_000 {
			v.t.Fatalf("a frame has %d bytes, want it to fit into a tab's window", len(message))
		}
		v.latest = frame.State
		for _, row := range frame.Scrolled {
			v.onScroll(row)
		}
		maps.Copy(v.rows, frame.Changed)
	}
}

func textOf(row Row) (text string) {
	for _, span := range row {
		text += span.Text
	}
	return text
}

// text returns the rows, separated by "|".
func (v *viewer) text() (text string) {
	for y := range v.latest.Rows {
		text += textOf(v.rows[y]) + "|"
	}
	return strings.TrimRight(text, "|")
}

var screens = []struct{ name, output, want string }{
	{"lines", "one\r\ntwo\bx\tend", "one|twx     end"},
	{"cursor", "abc\x1b[3;2Hx\x1b[0Ay\x1b[H\x1b[P", "bc|  y| x"},
	{"erase", "old\x1b[H\x1b[2Jnew\x1b[3J", "new"},
	{"alternate screen", "shell\x1b[?1049hvim\x1b[?1049l!", "shell!"},
	{"insert mode", "ac\b\x1b[4hb\x1b[4lC", "abC"},
	{"line drawing", "\x1b)0q\x0eq\x0fq\x1b(0x\x1b(Bx", "q─q│x"},
	{"saved cursor", "a\x1b[s\x1bEb\x1b[uc", "ac|b"},
	{"reset", "\x1b(0\x1b[4hq\x1bcqq\ra", "aq"},
	{"repeat", "-\x1b[4b", "-----"},
	{"UTF-8", "ä€日本", "ä€日本"},
	{"wide character in the last column", "\x1b[20G日本", "|日本"},
	{"wide character that fills the row", "\x1b[19G日a", strings.Repeat(" ", 18) + "日|a"},
	{"wide character in the last column without wrapping", "\x1b[?7l\x1b[20G日", strings.Repeat(" ", 18) + "日"},
	{"erase above", "one\r\ntwo\b\b\x1b[1J", "|  o"},
	{"old alternate screen", "shell\x1b[?47hvim\x1b[?47l", "shell"},
	{"noise", "a\x9b\x9d\xe2b\u009bc", "a\ufffd\ufffd\ufffdbc"},
	{"bidi override", "a\u202eb", "ab"},
	{"title and clipboard", "\x1b]0;Über\aa\x1b]52;c;aGk=\x1b\\b\x1bPq#0\x1b\\c", "abc"},
	{"link", "\x1b]8;;http://" + strings.Repeat("x", 8000) + "\atext\x1b]8;;\a", "text"},
	{"string beyond the limit", "\x1b]" + strings.Repeat("x", maxSequence-2) + "text", "text"},
	{"string that never ends", "\x1b]noise\r\nlogin:", "|login:"},
	{"huge counts", "a\x1b[2000000000X\x1b[2000000000Ib", "a                  b"},
	{"query to the library", "\x1b[?2048h\x1b[?1$p\x1b]11;?\a\x1b[>cdone", "done"},
}

func TestScreens(t *testing.T) {
	for _, test := range screens {
		t.Run(test.name, func(t *testing.T) {
			whole, bytewise := newViewer(t, smallest), newViewer(t, smallest)
			whole.write(test.output)
			for i := range len(test.output) {
				bytewise.write(test.output[i : i+1])
			}

			if whole.text() != test.want || bytewise.text() != test.want {
				t.Errorf("the screen shows %q, and byte by byte %q, want %q", whole.text(), bytewise.text(), test.want)
			}
			if whole.responses != "" {
				t.Errorf("the terminal responded %q, want nothing", whole.responses)
			}
		})
	}
}

func TestStylesAndModes(t *testing.T) {
	v := newViewer(t, smallest)
	v.write("\x1b[1;4;31mab\x1b[0;7;48;5;255mc\x1b[;38:2::255:0:16m日\x1b[me\u0301\x1b[?1;2004h\x1b[?25l")

	want := Row{
		{Text: "ab", Foreground: "1", Attributes: "14"}, {Text: "c", Background: "#eeeeee", Attributes: "7"},
		{Text: "日", Foreground: "#ff0010", IsWide: true}, {Text: "e\u0301"},
	}
	if !slices.Equal(v.rows[0], want) {
		t.Errorf("the row is %+v, want %+v", v.rows[0], want)
	}
	if want := (State{Size: smallest, X: 6, IsCursorHidden: true, HasAppKeys: true, BracketsPaste: true}); v.latest != want {
		t.Errorf("the state is %+v, want %+v", v.latest, want)
	}
}

func TestResponses(t *testing.T) {
	v := newViewer(t, largest)
	v.write("$ \x1b[6n\x1b[999;999H\x1b[6n\x1b[5n\x1b[c")
	v.write(v.responses) // an echo must not cause more responses
	if want := "\x1b[1;3R\x1b[60;200R\x1b[0n\x1b[?62;22c"; v.responses != want {
		t.Errorf("the responses are %q, want %q", v.responses, want)
	}
}

func TestRepeatIsBounded(t *testing.T) {
	for count, want := range map[int]int{MaxCols: MaxCols, 2_000_000_000: maxParameter} {
		v := newViewer(t, largest)
		v.write(fmt.Sprintf("x\x1b[%db", count))
		if got := strings.Count(v.text(), "x") - 1; got != want {
			t.Errorf("a count of %d gave %d repeats, want %d", count, got, want)
		}
	}
}

func TestNoLineIsLostByScrollingOrShrinking(t *testing.T) {
	v, got, want := newViewer(t, largest), "", ""
	v.onScroll = func(row Row) { got += textOf(row) + "|" }
	for i := range 1000 {
		want += fmt.Sprintf("line %d|", i)
	}

	v.write(strings.ReplaceAll(want, "|", "\r\n") + "$")
	v.Resize(smallest)
	v.write(" ls")
	if got += v.text(); got != want+"$ ls" {
		t.Errorf("the scrollback and the screen have %q, want all lines and the prompt", got)
	}
}

func TestColourfulScreenIsComparedInSteps(t *testing.T) {
	v := newViewer(t, largest)
	v.write(strings.Repeat("\x1b[31ma\x1b[32mb", MaxCols*MaxRows/2-1))
	v.Step([]byte("!"))
	if _, hasMore := v.NextFrame(); !hasMore {
		t.Error("one call has compared the whole screen, want several short ones")
	}

	v.draw()
	if got := textOf(v.rows[MaxRows-1]); !strings.HasSuffix(got, "ab!") {
		t.Errorf("the last row is %q, want it to end with ab!", got)
	}
}

func TestGapEndsASequence(t *testing.T) {
	v := newViewer(t, smallest)
	for _, start := range []string{"\x1b]0;ti", "\x1b[3", "\xe2\x82"} {
		v.write(start)
		v.NoteGap()
		v.write("m")
	}
	if v.text() != "mmm" {
		t.Errorf("the screen shows %q, want mmm", v.text())
	}
}

func TestPanicRestartsTheEmulator(t *testing.T) {
	v := newViewer(t, smallest)
	v.emulator.RegisterCsiHandler('K', func(ansi.Params) bool { panic("a bug in the library") })
	v.write("before\x1b[K\x1b[mafter")
	if v.text() != "after" || v.latest.Restarts != 1 {
		t.Errorf("the screen shows %q after %d restarts, want \"after\" and 1", v.text(), v.latest.Restarts)
	}
}

func TestMemoryIsBounded(t *testing.T) {
	heap := func() int {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return int(stats.HeapAlloc)
	}
	for name, format := range map[string]string{
		"alternate screen": "\x1b[?1049h%d\x1b[9999b",
		"scrollback":       "%d<\x1b[9999b",
		"combining marks":  "%c" + strings.Repeat("\u0301", 300),
		"links":            "\x1b]8;;%d" + strings.Repeat("x", 1000) + "\ax",
	} {
		before, v := heap(), newViewer(t, largest)
		var flood strings.Builder
		for i := range 1000 {
			fmt.Fprintf(&flood, format, 0x4e00+i)
		}
		v.write(flood.String())
		flood.Reset()

		if grown := heap() - before; grown > 3_600_000 {
			t.Errorf("%s: the largest terminal takes %d bytes, want at most 3.6 MB", name, grown)
		}
		runtime.KeepAlive(v)
	}
}

// FuzzTerminal checks that no output makes the emulator panic, or puts anything but bounded text on the screen.
func FuzzTerminal(f *testing.F) {
	for _, test := range screens {
		f.Add(test.output[:min(len(test.output), 100)], "\x1b8\x1b[2;4r\x1b[L日\x1b[@", uint8(7))
	}

	f.Fuzz(func(t *testing.T, before, after string, extra uint8) {
		check := func(row Row) {
			text := textOf(row)
			if !utf8.ValidString(text) || strings.ContainsFunc(text, unicode.IsControl) || len(text) > 2*MinCols*maxCluster {
				t.Errorf("a row has %q, want bounded text without controls", text)
			}
		}
		v := newViewer(t, Size{MinCols + 8, MinRows + 8})
		v.onScroll = check

		v.write(before)
		v.Resize(Size{MinCols + int(extra%16), MinRows + int(extra/16)})
		v.write(after)

		for _, row := range v.rows {
			check(row)
		}
		if v.restarts > 0 {
			t.Error("the emulator has panicked")
		}
	})
}
