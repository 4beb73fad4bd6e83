package view_test

import (
	"cmp"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/view"
)

// decode feeds data to a TextDecoder in chunks of the given size, and returns the decoded lines.
func decode(data string, size int) (texts []string) {
	var d view.TextDecoder
	var lines []view.TextLine
	for piece := range slices.Chunk([]byte(data), size) {
		lines = append(lines, d.Decode(0, piece)...)
	}
	for _, line := range append(lines, d.Flush()...) {
		texts = append(texts, line.Text)
	}
	return texts
}

var cases = []struct{ name, in, want string }{
	{"line ends", "a\r\nb\nc\n\rd\r\r\n\r\ne", "a|b|c|d||e"},
	{"colours", "[\x1b[0;32m  OK  \x1b[0m] Started\r\n", "[  OK  ] Started"},
	{"progress", "go\nLoad  10%\rLoad 100%\r\n", "go|Load 100%"},
	{"lines that end with a carriage return", "ELM327 v1.5\r\r>0100\r41 00\r\r>", "ELM327 v1.5|>0100|41 00|>"},
	{"such lines after a boot loader", "boot\r\n12.50 kg\r9.5 kg\r7 kg", "boot|12.50 kg|9.5 kg|7 kg"},
	{"such lines between noise", "x\n" + strings.Repeat("long\ra\r", 200) + "\ny", "x|" + strings.Repeat("long|a|", 200) + "y"},
	{"a prompt before the cursor returns", "x\nlogin:\b\b\r", "x|login:"},
	{"a shorter text over a longer one", "go\nabcdef\rxy\r\n", "go|xycdef"},
	{"erased line", "go\na job is running\r\x1b[Kdone\r\nabc\x1b[2K\rx\r\nabcd\b\b\x1b[1K", "go|done|x|   d"},
	{"countdown of U-Boot", "autoboot:  2 \b\b\b 1 \b\b\b 0 \r\n", "autoboot:  0"},
	{"corrected typo", "# lz\b \bs\r\n# lz\b\x1b[Ks\r\n# lz\b\x1b[Js", "# ls|# ls|# ls"},
	{"edits of readline", "# eho\x1b[2D\x1b[1@c\r\n# eccho\b\b\b\x1b[P\r\nabcd\x1b[2G\x1b[2X", "# echo|# echo|a  d"},
	{"tabs and moves", "a\tb\x1b[2Cc", "a       b  c"},
	{"backspace in the first column", "\b\ba", "a"},
	{"window title", "\x1b]0;root@pi\a$ \x1b]8;;http://x\x1b\\ls", "$ ls"},
	{"modes and character sets", "\x1b[?2004h\x1b(B\x1b=\x1b7a", "a"},
	{"a menu", "\x1b[2J\x1b[1;1HBoot\x1b[2;3HDisk\x1b[Bx\x1b[2Jy\x1bcz", "Boot|  Disk|      x|y|z"},
	{"question for the terminal's size", "\x1b[999;999H\x1b[6n\rlogin:", "login:"},
	{"that question with a saved cursor", "up\r\n\x1b7\x1b[r\x1b[999;999H\x1b[6n\x1b8# \x1b[s\x1b[999B\x1b[999C\x1b[6n\x1b[uls", "up|# ls"},
	{"a result before its text", "[..] disk\x1b7\x1b[2Gok\x1b8.\r\n", "[ok] disk."},
	{"a status line", "ab\x1b7\x1b[24;1H\x1b[K50%\x1b8c", "ab|50%|  c"},
	{"a cursor that is saved in an earlier line", "a\x1b7\r\nbcd\x1b8e", "a|bcd| e"},
	{"a cursor that is never restored", "a\x1b7\x1b[2;3Hb\x1b[3;1H\x1b7c\x1b[H", "a|  b|c"},
	{"modes of the keyboard", "a\x1b[?u\x1b[>1u\x1b[<ub\x1b[?1s", "ab"},
	{"UTF-8", "grün €\b$", "grün $"},
	{"wrong baud rate", "a\xff\xe2\x82b\x00\x7f\xc3", "a\ufffd\ufffdb\ufffd"},
	{"characters that a terminal obeys", "a\u009b\u202e\u2028b", "ab"},
	{"noise that begins a string", "a\x1b]lost\nb\x1b[1\nc\x1b[\x18d", "a|b|cd"},
	{"a string without an end", "\x1bP" + strings.Repeat("x", 511) + "abc", "abc"},
	{"a long line", strings.Repeat("x", view.MaxTextLine) + "y", strings.Repeat("x", view.MaxTextLine) + "|y"},
}

func TestLines(t *testing.T) {
	for _, test := range cases {
		for _, size := range []int{1, len(test.in)} {
			if have := strings.Join(decode(test.in, size), "|"); have != test.want {
				t.Errorf("%s, in pieces of %d: %q, want %q", test.name, size, have, test.want)
			}
		}
	}
}

// TestTimes: a line has the time of its first character.
func TestTimes(t *testing.T) {
	var d view.TextDecoder
	var have []view.TextLine
	for i, piece := range []string{"\x1b[0m", "a", "b\r\n", "\r\n", "old", "\r\x1b[Knew", "\n", "c\r", "d", "e\r"} {
		have = append(have, d.Decode(time.Duration(i), []byte(piece))...)
	}
	if want := []view.TextLine{{At: 1, Text: "ab"}, {At: 3}, {At: 5, Text: "new"}, {At: 7, Text: "c"}, {At: 8, Text: "de"}}; !slices.Equal(append(have, d.Flush()...), want) {
		t.Errorf("the lines are %v, want %v", have, want)
	}
}

// A line gets a new timestamp when its text is overwritten, however the cursor was moved back.
func TestTimeOfOverwrittenText(t *testing.T) {
	for back, want := range map[string]view.TextLine{
		"\r":            {At: 1, Text: "failed"},
		"\b\b\b\b\b":    {At: 1, Text: "failed"},
		"\x1b8":         {At: 1, Text: "failed"},
		"\x1b[3G\x1b[K": {At: 1, Text: "a failed"},
		"\r\x1b[5C":     {At: 0, Text: "a oldfailed"},
		"\t":            {At: 0, Text: "a old   failed"},
	} {
		var d view.TextDecoder
		d.Decode(0, []byte("\n\x1b7a old"))
		d.Decode(1, []byte(back+"fa"))
		if have := d.Decode(2, []byte("iled\r\n")); !slices.Equal(have, []view.TextLine{want}) {
			t.Errorf("after %q: have %v, want %v", back, have, want)
		}
	}
}

// If a device ends lines with only a carriage return, each line is emitted immediately, so that "history --follow"
// does not lag behind.
func TestCarriageReturnEndsAtOnce(t *testing.T) {
	var d view.TextDecoder
	if have := d.Decode(0, []byte("OK\r")); len(have) != 1 || have[0].Text != "OK" {
		t.Errorf("the lines are %v, want only OK", have)
	}
}

// Flush discards an incomplete escape sequence, so that it does not swallow the text after a gap.
func TestFlush(t *testing.T) {
	var d view.TextDecoder
	d.Decode(0, []byte("\x1b]0;tit"))
	if have := append(d.Flush(), d.Decode(0, []byte("text\n"))...); len(have) != 1 || have[0].Text != "text" {
		t.Errorf("the lines are %v, want only text", have)
	}
}

// Decoded lines have a bounded length, only printable characters and ordered timestamps, and do not depend on how
// the input is split.
func FuzzDecode(f *testing.F) {
	for _, test := range cases {
		f.Add(test.in)
	}

	f.Fuzz(func(t *testing.T, in string) {
		lines := decode(in, len(in)+1)
		if len(lines) > len(in) || !slices.Equal(lines, decode(in, 1)) {
			t.Fatalf("%q in one piece, %q byte by byte", lines, decode(in, 1))
		}

		var d view.TextDecoder
		var timed []view.TextLine
		for i := range len(in) {
			timed = append(timed, d.Decode(time.Duration(i), []byte{in[i]})...)
		}
		if timed = append(timed, d.Flush()...); !slices.IsSortedFunc(timed, func(a, b view.TextLine) int { return cmp.Compare(a.At, b.At) }) {
			t.Fatalf("times go back: %v", timed)
		}

		for _, line := range lines {
			if !utf8.ValidString(line) || utf8.RuneCountInString(line) > view.MaxTextLine || strings.ContainsFunc(line, func(r rune) bool { return !unicode.IsGraphic(r) }) {
				t.Fatalf("line %q is invalid UTF-8, too long or not printable", line)
			}
		}
	})
}
