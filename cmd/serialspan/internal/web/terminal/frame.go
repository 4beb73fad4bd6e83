package terminal

import (
	"fmt"
	"hash/maphash"
	"image/color"
	"slices"
	"strings"

	uv "github.com/charmbracelet/ultraviolet"
	"github.com/charmbracelet/x/ansi"
)

const (
	frameSize    = 24_000 // a frame ends with the row that brings it to about this many bytes
	spanOverhead = 64     // bytes of JSON for a span's style
)

// Frame tells the viewer what has changed.
type Frame struct {
	State
	Scrolled []Row       `json:"scrolled,omitempty"` // rows to append to the scrollback
	Changed  map[int]Row `json:"changed,omitempty"`  // by row number, from 0
}

// State is everything about a screen except its text.
type State struct {
	Size
	X              int  `json:"x"` // the cursor's column, from 0
	Y              int  `json:"y"`
	IsCursorHidden bool `json:"cursor_hidden,omitempty"`
	IsAlternate    bool `json:"alternate,omitempty"`       // a full-screen program has switched to the alternate screen
	HasAppKeys     bool `json:"app_keys,omitempty"`        // arrow keys start with ESC O
	BracketsPaste  bool `json:"bracketed_paste,omitempty"` // the program wants markers around a paste
	Restarts       int  `json:"restarts,omitempty"`        // how often the emulator has failed, and lost the screen
}

// Row is one line of the screen, without its trailing blanks.
type Row []Span

// Span is a run of cells with one style, or a single wide character.
type Span struct {
	Text string `json:"t"`
	// A colour is "0" to "15" for the viewer's palette, "#rrggbb", or empty for the default.
	Foreground string `json:"f,omitempty"`
	Background string `json:"b,omitempty"`
	// Attributes has one digit for each attribute, which is its SGR parameter: "14" is bold and underlined.
	Attributes string `json:"a,omitempty"`
	IsWide     bool   `json:"w,omitempty"`
}

// NextFrame returns changes that the viewer has not seen, or nil. If hasMore is set, call it again for the rest.
func (t *Terminal) NextFrame() (frame *Frame, hasMore bool) {
	defer t.restartOnPanic()
	t.filter.flush()
	t.collectScrolled()
	next, room := Frame{State: t.state(), Changed: map[int]Row{}}, frameSize

	for _, row := range t.scrolled {
		if room <= 0 {
			break
		}
		next.Scrolled = append(next.Scrolled, row)
		room -= row.size()
	}
	t.scrolled = slices.Delete(t.scrolled, 0, len(next.Scrolled))
	t.backlog -= frameSize - room

	line := make(uv.Line, t.size.Cols)
	for ; t.compared < t.size.Rows && room > 0; t.compared++ {
		y := t.compared
		t.emulator.copyLine(line, y)
		row := rowOf(line)
		if hash := row.hash(t.seed); hash != t.shown[y] {
			t.shown[y], next.Changed[y] = hash, row
		}
		room -= row.size() // also for an unchanged row, which takes as much work
	}

	hasMore = t.compared < t.size.Rows
	if len(next.Scrolled)+len(next.Changed) == 0 && next.State == t.shownState {
		return nil, hasMore
	}
	t.shownState = next.State
	return &next, hasMore
}

func (t *Terminal) state() State {
	e, cursor := t.emulator, t.emulator.CursorPosition()
	return State{
		Size:           t.size,
		X:              min(cursor.X, t.size.Cols-1), // a saved position can predate a resize
		Y:              min(cursor.Y, t.size.Rows-1),
		IsCursorHidden: e.CursorHidden(),
		IsAlternate:    e.IsAltScreen(),
		HasAppKeys:     e.modes[ansi.ModeCursorKeys],
		BracketsPaste:  e.modes[ansi.ModeBracketedPaste],
		Restarts:       t.restarts,
	}
}

func (r Row) hash(seed maphash.Seed) uint64 {
	var h maphash.Hash
	h.SetSeed(seed)
	for _, span := range r {
		maphash.WriteComparable(&h, span)
	}
	return h.Sum64()
}

// size estimates the row's bytes in a message.
func (r Row) size() int {
	size := spanOverhead
	for _, span := range r {
		size += spanOverhead + len(span.Text)
	}
	return size
}

// rowOf converts the emulator's cells. The result is never nil.
func rowOf(line uv.Line) Row {
	for len(line) > 0 && line[len(line)-1] == uv.EmptyCell {
		line = line[:len(line)-1]
	}

	row := Row{}
	for len(line) > 0 {
		span, cells := firstSpan(line)
		row = append(row, span)
		line = line[cells:]
	}
	return row
}

func firstSpan(line uv.Line) (span Span, cells int) {
	style := line[0].Style
	span = Span{Foreground: colourOf(style.Fg), Background: colourOf(style.Bg), Attributes: attributesOf(style)}
	if line[0].Width > 1 {
		span.Text, span.IsWide = line[0].Content, true
		return span, min(line[0].Width, len(line))
	}

	var text strings.Builder
	for ; cells < len(line) && line[cells].Width <= 1 && line[cells].Style == style; cells++ {
		if line[cells].Width == 0 { // the second half of a wide character that is gone
			text.WriteByte(' ')
		}
		text.WriteString(line[cells].Content)
	}
	span.Text = text.String()
	return span, cells
}

func attributesOf(style uv.Style) (digits string) {
	add := func(digit string, isSet bool) {
		if isSet {
			digits += digit
		}
	}
	add("1", style.Attrs&uv.AttrBold != 0)
	add("2", style.Attrs&uv.AttrFaint != 0)
	add("3", style.Attrs&uv.AttrItalic != 0)
	add("4", style.Underline != uv.UnderlineNone)
	add("7", style.Attrs&uv.AttrReverse != 0)
	add("8", style.Attrs&uv.AttrConceal != 0)
	add("9", style.Attrs&uv.AttrStrikethrough != 0)
	return digits
}

func colourOf(c color.Color) string {
	switch c := c.(type) {
	case nil:
		return ""
	case ansi.BasicColor:
		return fmt.Sprint(uint8(c))
	case ansi.IndexedColor:
		if c < 16 {
			return fmt.Sprint(uint8(c))
		}
	}
	r, g, b, _ := c.RGBA()
	return fmt.Sprintf("#%02x%02x%02x", uint8(r>>8), uint8(g>>8), uint8(b>>8))
}
