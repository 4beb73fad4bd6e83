// Package terminal turns a device's output into rows of styled text, which the web UI draws.
//
//	device's bytes → filter → emulator (charm.land/cvt) → Frame
//
// The emulator trusts its input, but a device may send anything. So the filter parses the output first, and passes on
// only text and bounded sequences. Each call of Step or NextFrame does a bounded amount of work, so that the caller can
// pace it. The package does no I/O, and starts no goroutines.
package terminal

import (
	"bytes"
	"fmt"
	"hash/maphash"

	"github.com/charmbracelet/x/ansi"
)

// The limits of a Size. The emulator takes about 220 bytes for each cell.
const (
	MinCols, MaxCols = 20, 200
	MinRows, MaxRows = 5, 60
)

const stepSize = 64 // limit of bytes in one Step

// Size is a terminal's size in character cells.
type Size struct {
	Cols int `json:"cols"`
	Rows int `json:"rows"`
}

// Check returns an error if s is outside the limits.
func (s Size) Check() error {
	isTooSmall := s.Cols < MinCols || s.Rows < MinRows
	isTooLarge := s.Cols > MaxCols || s.Rows > MaxRows
	if isTooSmall || isTooLarge {
		return fmt.Errorf("the terminal size %d×%d is not supported; choose %d to %d columns and %d to %d rows",
			s.Cols, s.Rows, MinCols, MaxCols, MinRows, MaxRows)
	}
	return nil
}

// Terminal is an emulated screen. It remembers what its viewer shows. It is not safe for concurrent use.
type Terminal struct {
	size     Size
	emulator *emulator
	filter   *filter
	restarts int

	scrolled   []Row // rows that have left the screen since the last frame
	backlog    int   // their size in a frame
	seed       maphash.Seed
	shown      []uint64 // hashes of the viewer's rows; the rows themselves could take over a megabyte
	shownState State
	compared   int // number of rows that NextFrame has compared since the last change
}

// New returns an empty terminal. size must have passed Check.
func New(size Size) *Terminal {
	t := &Terminal{size: size, seed: maphash.MakeSeed(), shown: make([]uint64, size.Rows)}
	t.start()
	return t
}

func (t *Terminal) start() {
	t.compared = 0
	t.emulator = newEmulator(t.size)
	t.filter = newFilter(t.emulator)
}

// restartOnPanic must be deferred. It replaces an emulator that has panicked, which clears the screen.
func (t *Terminal) restartOnPanic() {
	if recover() != nil {
		t.restarts++
		t.start()
	}
}

// Step interprets the start of output, which must not be empty, and returns the rest. If the device has asked for
// something, such as the cursor's position, Step also returns the response.
func (t *Terminal) Step(output []byte) (rest []byte, response string) {
	n := min(len(output), stepSize)
	if next := bytes.IndexByte(output[1:n], ansi.ESC); next >= 0 { // one sequence can rewrite the whole screen
		n = 1 + next
	}
	rest = output[n:]
	t.compared = 0

	defer t.restartOnPanic()
	response = t.filter.write(output[:n])
	t.collectScrolled()
	return rest, response
}

// NoteGap discards an incomplete character or sequence, because its end was lost.
func (t *Terminal) NoteGap() { t.filter.reset() }

// Resize changes the size, and keeps the cursor's row on the screen. size must have passed Check.
func (t *Terminal) Resize(size Size) {
	t.size = size
	t.compared = 0
	t.shown = make([]uint64, size.Rows)

	defer t.restartOnPanic()
	t.filter.flush()
	if excess := t.emulator.CursorPosition().Y + 1 - size.Rows; excess > 0 {
		t.emulator.put(ansi.ScrollUp(excess))
	}
	t.emulator.Resize(size.Cols, size.Rows)
}

// HasBacklog reports whether the rows that have scrolled off fill a frame. The caller must take it before the next Step.
func (t *Terminal) HasBacklog() bool { return t.backlog >= frameSize }

func (t *Terminal) collectScrolled() {
	for _, line := range t.emulator.Scrollback().Lines() {
		row := rowOf(line)
		t.scrolled = append(t.scrolled, row)
		t.backlog += row.size()
	}
	t.emulator.ClearScrollback()
}
