package demo

import (
	"bufio"
	"context"
	"io"
)

// key is a byte from the keyboard. A key that sends an escape sequence is represented by the control character
// with the same meaning in readline.
type key byte

const (
	keyNone      key = 0
	keyHome      key = 'A' - '@'
	keyLeft      key = 'B' - '@'
	keyCtrlC     key = 'C' - '@'
	keyDelete    key = 'D' - '@'
	keyEnd       key = 'E' - '@'
	keyRight     key = 'F' - '@'
	keyCtrlL     key = 'L' - '@'
	keyDown      key = 'N' - '@'
	keyUp        key = 'P' - '@'
	keyCtrlU     key = 'U' - '@'
	keyTab       key = '\t'
	keyEnter     key = '\r'
	keyBackspace key = 0x7f
)

// maxKeySequence limits the bytes that are kept of an escape sequence.
const maxKeySequence = 8

var keySequences = map[string]key{
	"\x1b[A": keyUp, "\x1b[B": keyDown, "\x1b[C": keyRight, "\x1b[D": keyLeft,
	"\x1b[H": keyHome, "\x1b[1~": keyHome, "\x1b[F": keyEnd, "\x1b[4~": keyEnd, "\x1b[3~": keyDelete,
}

// readKeys sends the keys from keyboard, until ctx is done or a read fails.
func readKeys(ctx context.Context, keyboard io.Reader, keys chan<- key) error {
	var decoder keyDecoder
	for input := bufio.NewReader(keyboard); ; {
		b, err := input.ReadByte()
		if err != nil {
			return err
		}

		if k := decoder.decode(b); k != keyNone {
			select {
			case keys <- k:
			case <-ctx.Done():
				return nil
			}
		}
	}
}

// keyDecoder turns a terminal's input into keys, and drops unknown escape sequences.
type keyDecoder struct {
	previous byte
	sequence string // the incomplete escape sequence, if any
}

// decode returns the key that b completes, or keyNone.
func (d *keyDecoder) decode(b byte) key {
	previous, sequence := d.previous, d.sequence
	d.previous, d.sequence = b, ""

	switch {
	case previous == '\x1b' && (b == '[' || b == 'O'):
		d.sequence = "\x1b["
	case sequence != "" && b >= '@': // the final byte
		return keySequences[sequence+string(b)]
	case sequence != "" && b >= ' ':
		d.sequence = sequence[:min(len(sequence), maxKeySequence-1)] + string(b)
	case b == '\x1b', b == '\n' && previous == '\r':
	case b == '\n':
		return keyEnter
	case b == '\b':
		return keyBackspace
	default:
		return key(b)
	}
	return keyNone
}
