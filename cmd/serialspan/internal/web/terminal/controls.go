package terminal

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/charmbracelet/x/ansi"
)

const (
	// maxParameter covers every position and colour. The emulator loops as often as a parameter says.
	maxParameter = 255
	oldAltScreen = 47 // xterm's first mode for the alternate screen
	// The final bytes of the control sequences that the emulator gets (ECMA-48, section 8.3). In the first group, the
	// parameters are counts or positions, so 0 means 1.
	countingFinals, otherFinals = "@ABCDEFGHILMPSTXZ`abdef", "JKgmrs"
)

// admittedModes omits left and right margins, with which a single line feed would copy the whole screen.
var admittedModes = []ansi.DECMode{
	ansi.ModeCursorKeys, ansi.ModeOrigin, ansi.ModeAutoWrap, ansi.ModeTextCursorEnable,
	ansi.ModeAltScreen, ansi.ModeSaveCursor, ansi.ModeAltScreenSaveCursor, ansi.ModeBracketedPaste,
}

// controls decides which control functions reach the emulator. Serial consoles often run with TERM=vt102, vt220 or
// linux. The emulator lacks a few of their functions, so controls substitutes equivalent ones.
type controls struct {
	emulator *emulator
	response string // the response to the latest query

	isInserting bool
	charsets    [2]byte // the final bytes that designated G0 and G1; 0 is ASCII
	shift       int     // index of the character set in use
}

func (c *controls) print(character []byte, width int) {
	if c.isInserting {
		c.emulator.put(ansi.InsertCharacter(width))
	}
	_, _ = c.emulator.Write(character) // fails only after Close
}

func (c *controls) execute(control byte) {
	switch control {
	case '\b', '\t', '\n', '\v', '\f', '\r':
		c.emulator.put(string(control))
	case ansi.SI:
		c.useCharset(0)
	case ansi.SO:
		c.useCharset(1)
	}
}

func (c *controls) useCharset(shift int) {
	c.shift = shift
	c.emulator.put("\x1b(" + string(cmp.Or(c.charsets[shift], 'B')))
}

func (c *controls) handleEscape(command ansi.Cmd) {
	if set := strings.IndexByte("()", command.Intermediate()); set >= 0 {
		c.charsets[set] = command.Final()
		c.useCharset(c.shift)
		return
	}

	switch command {
	case '7', '8', 'D', 'H', 'M':
		c.emulator.put("\x1b" + string(command.Final()))
	case 'E': // next line
		c.emulator.put("\r\n")
	case 'c':
		*c = controls{emulator: c.emulator}
		c.emulator.put(ansi.ResetInitialState)
	}
}

func (c *controls) handleCSI(command ansi.Cmd, params ansi.Params) {
	final := command.Final()
	first, _, _ := params.Param(0, 0)

	switch {
	case command.Intermediate() != 0:
	case final == 'h' || final == 'l':
		params.ForEach(0, func(_, mode int, _ bool) { c.setMode(command, mode) })
	case command.Prefix() != 0:
	case final == 'n' && first == 5:
		c.response = "\x1b[0n" // no malfunction
	case final == 'n' && first == 6:
		cursor := c.emulator.CursorPosition()
		c.response = ansi.CursorPositionReport(cursor.Y+1, cursor.X+1)
	case final == 'c' && first == 0:
		c.response = ansi.PrimaryDeviceAttributes(62, 22) // a VT220 with colours
	case final == 'J' && first == 1:
		c.eraseAbove()
	case final == 'J' && first == 3: // erases only the scrollback, which the viewer keeps
	case final == 'u':
		c.emulator.put(ansi.RestoreCursor)
	case strings.IndexByte(countingFinals, final) >= 0:
		c.emulator.put(boundedCSI(final, params, 1))
	case strings.IndexByte(otherFinals, final) >= 0:
		c.emulator.put(boundedCSI(final, params, 0))
	}
}

// eraseAbove erases up to the cursor. The emulator would also erase the rest of its row.
func (c *controls) eraseAbove() {
	e := c.emulator
	for y := range e.CursorPosition().Y {
		for x := range e.Width() {
			e.SetCell(x, y, nil)
		}
	}
	e.put(ansi.EraseLineLeft)
}

func (c *controls) setMode(command ansi.Cmd, mode int) {
	if mode == oldAltScreen {
		mode = int(ansi.ModeAltScreen)
	}

	switch {
	case command.Prefix() == 0 && ansi.ANSIMode(mode) == ansi.ModeInsertReplace:
		c.isInserting = command.Final() == 'h'
	case command.Prefix() == '?' && slices.Contains(admittedModes, ansi.DECMode(mode)):
		c.emulator.put(fmt.Sprintf("\x1b[?%d%c", mode, command.Final()))
	}
}

// boundedCSI encodes a control sequence, with each parameter between lowest and maxParameter.
func boundedCSI(final byte, params ansi.Params, lowest int) string {
	sequence := []byte("\x1b[")
	for i, param := range params {
		if value := param.Param(-1); value >= 0 {
			sequence = strconv.AppendInt(sequence, int64(min(max(value, lowest), maxParameter)), 10)
		}
		switch {
		case i == len(params)-1:
		case param.HasMore():
			sequence = append(sequence, ':')
		default:
			sequence = append(sequence, ';')
		}
	}
	return string(append(sequence, final))
}
