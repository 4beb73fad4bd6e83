package pty

import "github.com/serialspan/serialspan/bridge/line"

// What says what has happened. It is a set, because one flush may purge both directions.
type What uint8

// The kinds of events.
const (
	Opened       What = 1 << iota // the first app opened the terminal
	Closed                        // the last app closed it; Read has returned all its bytes before
	LineChanged                   // an app changed the settings, or set them for the first time; bytes that Read returned before belong to the old ones
	PurgeInput                    // an app dropped what it had not read yet (tcflush TCIFLUSH)
	PurgeOutput                   // an app dropped what it had written (tcflush TCOFLUSH); bytes that Read returns later are valid
	LineRepeated                  // an app set the settings that an app had set before
	LineShown                     // Show has changed the settings; no app did
)

// Has reports whether all the given kinds are in the set.
func (w What) Has(kinds What) bool { return w&kinds == kinds }

// Event is anything that happens to the terminal except writing. It always has the settings in
// force, whatever its kind.
type Event struct {
	What What
	// Line has the app's baud rate, stop bits and flow control. Data bits and
	// parity are those of Config.Line or Show: the kernel does not let an app
	// change them on a pseudoterminal.
	Line line.Settings
	// HangUpOnClose: the app has set HUPCL, so it wants DTR and RTS off after its close.
	HangUpOnClose bool
	// LinesOff: the app has set the baud rate 0, so it wants DTR and RTS off now. Line
	// has the rate from before.
	LinesOff bool
	// WantedParity is the parity that the app has asked for, as far as the modes show it. Many
	// apps with even parity leave no sign. Adopt reads it from the terminal.
	WantedParity line.Parity `cbor:"-"`
}

// heldEvent is a change of settings that Read returns after bytes that were written before
// it.
type heldEvent struct {
	bytes int // how many of reader.held come first, after those of earlier heldEvents
	event Event
}
