package terminal

import (
	"unicode/utf8"

	"github.com/charmbracelet/x/ansi"
	"github.com/charmbracelet/x/ansi/parser"
)

const (
	maxCluster  = 32   // limit of bytes in one character with its combining marks; further marks are dropped
	maxSequence = 8192 // limit of bytes in one sequence, such as a link; the rest counts as text
)

// filter splits a device's output into characters and sequences. It drops all string sequences, such as titles, links
// and clipboard requests. It treats no byte above 0x7f as a control, because noise on a serial line is full of them.
type filter struct {
	parser   *ansi.Parser // gets only ASCII
	controls controls

	partial  []byte // an incomplete UTF-8 encoding
	cluster  []byte // the latest character, which combining marks may still extend
	sequence int    // bytes of the current sequence so far
}

func newFilter(e *emulator) *filter {
	f := &filter{parser: ansi.NewParser(), controls: controls{emulator: e}}
	f.parser.SetDataSize(1) // 0 would mean unlimited
	f.parser.SetHandler(ansi.Handler{
		Print:     f.print,
		Execute:   f.controls.execute,
		HandleEsc: f.controls.handleEscape,
		HandleCsi: f.controls.handleCSI,
	})
	return f
}

// write interprets output, and returns the response to the last query in it.
func (f *filter) write(output []byte) (response string) {
	f.controls.response = ""
	for _, b := range output {
		f.partial = append(f.partial, b)
		for utf8.FullRune(f.partial) {
			r, n := utf8.DecodeRune(f.partial)
			f.partial = append(f.partial[:0], f.partial[n:]...)
			f.advance(r)
		}
	}
	return f.controls.response
}

func (f *filter) advance(r rune) {
	if f.parser.State() == parser.GroundState || r == ansi.ESC {
		f.sequence = 0
	}
	f.sequence += utf8.RuneLen(r)
	// Noise can start a string that never ends, and that must not hide the output after it.
	if r == '\n' || f.sequence > maxSequence {
		f.parser.Reset()
	}

	switch {
	case r < utf8.RuneSelf:
		f.flush()
		f.parser.Advance(byte(r))
	case f.parser.State() == parser.GroundState:
		f.print(r)
	}
}

// print adds r to the pending character, or starts the next one.
func (f *filter) print(r rune) {
	extended := utf8.AppendRune(f.cluster, r)
	if len(f.cluster) == 0 {
		f.cluster = extended
		return
	}

	first, _ := ansi.FirstGraphemeCluster(extended, ansi.GraphemeWidth)
	switch {
	case len(first) < len(extended):
		f.flush()
		f.cluster = utf8.AppendRune(f.cluster, r)
	case len(extended) <= maxCluster:
		f.cluster = extended
	}
}

// flush passes the pending character on.
func (f *filter) flush() {
	width := len(f.cluster)
	if width > 1 {
		_, width = ansi.FirstGraphemeCluster(f.cluster, ansi.GraphemeWidth)
	}
	if width > 0 {
		f.controls.print(f.cluster, width)
	}
	f.cluster = f.cluster[:0]
}

func (f *filter) reset() {
	f.parser.Reset()
	f.partial = f.partial[:0]
}
