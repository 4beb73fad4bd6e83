package view

import (
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"
)

const (
	// MaxTextLine is the maximum number of characters in a line. Further text begins the next line.
	MaxTextLine = 4096
	// maxSequence is the maximum length in bytes of a control sequence or string, such as a window title.
	maxSequence = 512
	// maxMove limits the column to which a sequence can move the cursor past the end of the text.
	// Programs move the cursor to column 999 to learn the terminal's width.
	maxMove  = 256
	tabWidth = 8
	// maxOverwritten limits the length of TextDecoder.overwritten. A progress bar adds one entry for each
	// percent.
	maxOverwritten = 256
)

// The control characters.
const (
	bell       = 0x07
	cancel     = 0x18
	substitute = 0x1a
	escape     = 0x1b
)

type decoderState int

const (
	inText decoderState = iota
	inEscape
	inEscapeRest // after an intermediate byte, as in ESC ( B
	inSequence
	inString
)

// TextLine is a line of text, without the line end. All its characters satisfy unicode.IsGraphic.
type TextLine struct {
	// At is the time at which the line's first character arrived. For an empty line, it is the time of the
	// line end. If the device has overwritten the line, At is the time at which the last overwrite began.
	At   time.Duration
	Text string
}

// TextDecoder turns what a device sent to a terminal into lines of plain text.
//
// It keeps one line, as a terminal does, and applies the edits to that line: carriage return, backspace,
// tab, and the control sequences that move the cursor in the line, or erase, delete or insert
// characters. A sequence that moves the cursor to another line ends the line. All other control
// sequences and control characters are dropped. The text is UTF-8; an invalid byte becomes U+FFFD.
//
// A device may save the cursor, move it away and restore it, as a shell does to learn the terminal's
// size. The line then continues, unless the device has written or erased something elsewhere meanwhile.
//
//	text ──ESC──▶ escape ──[──────────▶ sequence ──final byte──▶ text
//	                 │    ──] P X ^ _──▶ string ────BEL, ESC \──▶ text
//	                 └────final byte──▶ text
//
// Some devices end their lines with a carriage return alone, and others draw a progress bar with it.
// Only a line feed tells them apart. So a carriage return ends a line until the device sends a line
// feed. From then on, overwritten texts are held back. The next line feed drops them. If no line feed
// comes within maxOverwritten texts or before Flush, the decoder returns them as lines.
//
// Noise on a serial line may begin a sequence that never ends. So a sequence also ends at a line
// feed, or after maxSequence bytes. The decoder does no I/O.
//
// A TextDecoder decodes the bytes of one device. The zero value is ready. It is not safe for concurrent use.
//
// References: ECMA-48, sections 5.4 to 5.6 and 8.3; console_codes(4).
type TextDecoder struct {
	state          decoderState
	sequenceLength int    // length of the current control sequence, in bytes
	params         [2]int // the first two numeric parameters of that sequence
	paramIndex     int    // index of the parameter that is being read
	partial        []byte // the first bytes of an incomplete UTF-8 character

	cells     []rune        // characters of the current line
	column    int           // position of the cursor in the current line
	next      int           // column after the last character that was written
	began     time.Duration // TextLine.At of the current line
	now       time.Duration // arrival time of the bytes that are being decoded
	completed []TextLine    // lines that the current call of Decode or Flush will return

	savedColumn int
	isSavedHere bool // the saved cursor is in the current line
	hasLeftLine bool // the cursor has left the current line, but may still be restored

	usesLineFeeds bool // the device ends its lines with a line feed
	endedByReturn bool // a carriage return has ended the last line, and no text has followed
	// overwritten holds the earlier texts of the current line. A carriage return followed each of them.
	overwritten []TextLine
	// written is the column after the rightmost character written since the last carriage return, or 0 if
	// there is none.
	written int
}

// Decode processes the bytes in p, which arrived at the given time. It returns the lines that they complete.
func (d *TextDecoder) Decode(at time.Duration, p []byte) []TextLine {
	d.now = at
	d.completed = nil
	for _, b := range p {
		d.decodeByte(b)
	}
	return d.completed
}

// Flush returns the unfinished line, if there is one, and discards an incomplete sequence. Call it after the
// last byte, and at each gap in the data.
func (d *TextDecoder) Flush() []TextLine {
	d.completed = nil
	d.state = inText
	d.dropPartial()
	d.holdBack()
	if len(d.overwritten) > 1 {
		d.release()
	}
	d.leaveLine()
	return d.completed
}

func (d *TextDecoder) decodeByte(b byte) {
	d.sequenceLength++
	abortsSequence := b == '\n' || b == cancel || b == substitute
	if d.sequenceLength > maxSequence || abortsSequence {
		d.state = inText
		d.sequenceLength = 0
	}
	if b < utf8.RuneSelf {
		d.dropPartial()
	}

	switch {
	case b == escape:
		d.state = inEscape
		d.sequenceLength = 0
		d.params = [2]int{}
		d.paramIndex = 0
	case d.state == inString:
		if b == bell {
			d.state = inText
		}
	case b < ' ':
		d.control(b)
	case d.state == inText || b >= utf8.RuneSelf:
		d.state = inText
		d.text(b)
	case d.state == inSequence:
		d.sequence(b)
	case b < '0':
		d.state = inEscapeRest
	case d.state == inEscape && b == '[':
		d.state = inSequence
	case d.state == inEscape && strings.IndexByte("]PX^_", b) >= 0:
		d.state = inString
	default:
		if d.state == inEscape {
			d.applyEscape(b)
		}
		d.state = inText
	}
}

// applyEscape executes the two-byte sequence that consists of ESC and final.
func (d *TextDecoder) applyEscape(final byte) {
	switch final {
	case 'D', 'E', 'M', 'c': // index, next line, reverse index, reset
		d.leaveLine()
	case '7':
		d.saveCursor()
	case '8':
		d.restoreCursor()
	}
}

func (d *TextDecoder) saveCursor() {
	d.commitLineChange()
	d.savedColumn = d.column
	d.isSavedHere = true
}

func (d *TextDecoder) restoreCursor() {
	d.hasLeftLine = !d.isSavedHere
	d.commitLineChange()
	d.moveTo(d.savedColumn)
}

func (d *TextDecoder) control(b byte) {
	d.commitLineChange()
	switch b {
	case '\n':
		if !d.endedByReturn {
			d.endLine()
		}
		d.usesLineFeeds = true
		d.endedByReturn = false
		d.column = 0
	case '\v', '\f':
		d.leaveLine()
	case '\r':
		d.carriageReturn()
	case '\b':
		d.moveTo(d.column - 1)
	case '\t':
		d.column = min(d.column/tabWidth*tabWidth+tabWidth, MaxTextLine)
	}
}

func (d *TextDecoder) carriageReturn() {
	d.holdBack()
	d.column = 0
	switch {
	case len(d.overwritten) > maxOverwritten:
		d.release()
		d.usesLineFeeds = false
		d.endedByReturn = true
	case !d.usesLineFeeds && len(d.cells) > 0:
		d.endLine()
		d.endedByReturn = true
	}
}

// holdBack appends the text written since the last carriage return to overwritten. It omits any characters
// that are left over from an earlier, longer text.
func (d *TextDecoder) holdBack() {
	if text := strings.TrimRight(string(d.cells[:min(d.written, len(d.cells))]), " "); text != "" {
		d.overwritten = append(d.overwritten, TextLine{At: d.began, Text: text})
	}
	d.written = 0
}

// release turns each text in overwritten into a completed line.
func (d *TextDecoder) release() {
	d.completed = append(d.completed, d.overwritten...)
	d.overwritten = nil
	d.cells = d.cells[:0]
}

// text handles one byte of a UTF-8 character.
func (d *TextDecoder) text(b byte) {
	d.partial = append(d.partial, b)
	for len(d.partial) > 0 && utf8.FullRune(d.partial) {
		r, size := utf8.DecodeRune(d.partial)
		d.partial = slices.Delete(d.partial, 0, size)
		if unicode.IsGraphic(r) {
			d.put(r)
		}
	}
}

// dropPartial replaces an incomplete UTF-8 character with U+FFFD.
func (d *TextDecoder) dropPartial() {
	if len(d.partial) > 0 {
		d.partial = d.partial[:0]
		d.put(utf8.RuneError)
	}
}

// put writes a character at the cursor.
func (d *TextDecoder) put(r rune) {
	d.commitLineChange()
	if d.column >= MaxTextLine {
		d.endLine()
	}
	overwrites := d.column != d.next && d.column < max(d.next, len(d.cells))
	if len(d.cells) == 0 || overwrites {
		d.began = d.now
	}
	for len(d.cells) <= d.column {
		d.cells = append(d.cells, ' ')
	}
	d.cells[d.column] = r
	d.column++
	d.next = d.column
	d.written = max(d.written, d.column)
	d.endedByReturn = false
}

// sequence handles one byte of a control sequence that began with ESC [.
func (d *TextDecoder) sequence(b byte) {
	switch {
	case b >= '0' && b <= '9' && d.paramIndex < len(d.params):
		d.params[d.paramIndex] = min(d.params[d.paramIndex]*10+int(b-'0'), MaxTextLine)
	case b == ';':
		d.paramIndex++
	case b >= '@' && b <= '~':
		d.state = inText
		d.applySequence(b)
	}
}

// applySequence executes the control sequence that ends with the byte final.
func (d *TextDecoder) applySequence(final byte) {
	switch n := max(d.params[0], 1); final {
	case 'C':
		d.moveTo(d.column + n)
	case 'D':
		d.moveTo(d.column - n)
	case 'G', '`':
		d.moveTo(n - 1)
	case 'A', 'B', 'd':
		d.moveToOtherLine(d.column)
	case 'E', 'F':
		d.moveToOtherLine(0)
	case 'H', 'f':
		d.moveToOtherLine(d.params[1] - 1)
	case 's':
		if d.sequenceLength == len("[s") { // with parameters, this sequence sets margins or saves modes
			d.saveCursor()
		}
	case 'u':
		if d.sequenceLength == len("[u") { // with parameters, this sequence configures the keyboard
			d.restoreCursor()
		}
	case 'J', 'K', 'X', 'P', '@':
		d.commitLineChange()
		d.edit(final, n)
	}
}

// edit erases, deletes or inserts characters. n is the count, for a sequence that has one.
func (d *TextDecoder) edit(final byte, n int) {
	at := min(d.column, len(d.cells))
	end := min(at+n, len(d.cells))

	switch final {
	case 'J':
		if d.params[0] == 0 {
			d.cells = d.cells[:at]
		} else { // keep the line: it was visible until the screen was cleared
			d.leaveLine()
		}
	case 'K':
		d.eraseInLine(at)
	case 'X':
		blank(d.cells[at:end])
	case 'P':
		d.cells = slices.Delete(d.cells, at, end)
	case '@':
		if at < len(d.cells) {
			d.cells = slices.Insert(d.cells, at, slices.Repeat([]rune{' '}, min(n, maxMove))...)
			d.cells = d.cells[:min(len(d.cells), MaxTextLine)]
		}
	}
}

func (d *TextDecoder) eraseInLine(at int) {
	switch d.params[0] {
	case 0:
		d.cells = d.cells[:at]
	case 1:
		blank(d.cells[:min(at+1, len(d.cells))])
	default:
		d.cells = d.cells[:0]
	}
}

func blank(cells []rune) {
	for i := range cells {
		cells[i] = ' '
	}
}

func (d *TextDecoder) moveTo(column int) { d.column = max(0, min(column, max(len(d.cells), maxMove))) }

// moveToOtherLine moves the cursor to the given column of a different line. If the cursor was saved in the
// current line, that line does not end yet, because the device may restore the cursor.
func (d *TextDecoder) moveToOtherLine(column int) {
	d.hasLeftLine = true
	d.moveTo(column)
	if !d.isSavedHere {
		d.commitLineChange()
	}
}

// commitLineChange ends the current line if the cursor has left it. The cursor keeps its column.
func (d *TextDecoder) commitLineChange() {
	if d.hasLeftLine {
		column := d.column
		d.leaveLine()
		d.moveTo(column)
	}
}

// leaveLine ends the line unless it is empty.
func (d *TextDecoder) leaveLine() {
	if len(d.cells) > 0 {
		d.endLine()
	}
	d.column = 0
	d.overwritten = nil
	d.written = 0
	d.isSavedHere = false
	d.hasLeftLine = false
}

func (d *TextDecoder) endLine() {
	line := TextLine{At: d.began, Text: strings.TrimRight(string(d.cells), " ")}
	if len(d.cells) == 0 {
		line.At = d.now
	}
	d.completed = append(d.completed, line)
	d.cells = d.cells[:0]
	d.column = 0
	d.overwritten = nil
	d.written = 0
	d.isSavedHere = false
}
