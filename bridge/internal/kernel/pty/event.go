package pty

import "github.com/serialspan/serialspan/bridge/line"

// EventKinds is a set of event kinds. It is a set because one flush can purge both directions.
type EventKinds uint8

// The kinds of events.
const (
	// Opened means that the first program has opened the terminal.
	Opened EventKinds = 1 << iota
	// Closed means that the last program has closed the terminal. Read has already returned all of that
	// program's bytes.
	Closed
	// LineChanged means that a program has changed the settings, or set them for the first time. Bytes
	// that Read returned earlier belong to the old settings.
	LineChanged
	// PurgeInput means that a program has discarded its unread input (tcflush with TCIFLUSH).
	PurgeInput
	// PurgeOutput means that a program has discarded its pending output (tcflush with TCOFLUSH). Bytes
	// that Read returns later are still valid.
	PurgeOutput
	// LineRepeated means that a program has set the same settings that a program had set before.
	LineRepeated
	// LineShown means that the settings were changed by Show, and not by a program.
	LineShown
)

// Has reports whether all the given kinds are in the set.
func (k EventKinds) Has(kinds EventKinds) bool { return k&kinds == kinds }

// Event describes anything that happens to the terminal, other than a write. Events of every kind carry
// the current settings.
type Event struct {
	What EventKinds // the name is a key in saved state, so it must not change
	// Line holds the program's baud rate, stop bits and flow control. The data bits and parity come from
	// Config.Line or Show, because the kernel does not let a program change them on a pseudoterminal.
	Line line.Settings
	// HangUpOnClose is true if the program has set HUPCL, which asks for DTR and RTS to be switched off
	// when it closes the terminal.
	HangUpOnClose bool
	// LinesOff is true if the program has set the baud rate 0, which asks for DTR and RTS to be switched
	// off now. Line keeps the previous rate.
	LinesOff bool
	// WantedParity is the parity that the program has asked for, as far as the modes show it. Even
	// parity often leaves no trace in the modes. The field is not stored; Adopt reads it from the
	// terminal again.
	WantedParity line.Parity `cbor:"-"`
	// Flushed is set with PurgeOutput. It is how many of the bytes that Read returns next were written before the
	// flush, or 0 if that is unknown. If the program has also written after the flush, those bytes may be included.
	Flushed int `cbor:"-"`
}

// heldEvent is a change of settings that Read holds back until it has returned the bytes that were
// written before the change.
type heldEvent struct {
	// bytes is how many bytes of reader.held Read returns between the previous heldEvent and this one.
	bytes int
	event Event
}
