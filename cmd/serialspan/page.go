package main

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"regexp"
	"strings"
	"unicode/utf8"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/terminal"
)

// page is what a command shows to people: lines for standard output, and notes for standard
// error.
type page struct {
	out, notes    bytes.Buffer
	columns, rows int  // of the terminal; 0: the output is no terminal
	colour        bool // whether to write escape sequences
}

// newPage returns an empty page for w. There is colour on a terminal, unless
// NO_COLOR (no-color.org) is set or the terminal is dumb.
func newPage(w io.Writer) *page {
	p := &page{}
	p.columns, p.rows = terminal.Size(w)
	p.colour = terminal.Is(w) && os.Getenv("NO_COLOR") == "" && os.Getenv("TERM") != "dumb"
	return p
}

// note adds a note.
func (p *page) note(format string, args ...any) {
	fmt.Fprintln(&p.notes, "serialspan: "+printable(fmt.Sprintf(format, args...)))
}

// line adds a line of a name and a value.
func (p *page) line(name, format string, args ...any) {
	fmt.Fprintf(&p.out, "%-13s %s\n", name, printable(fmt.Sprintf(format, args...)))
}

// entry adds a name, padded to width, and a text beside it. On a terminal a long text is
// broken into lines below each other. The name has the colour of state.
func (p *page) entry(width int, name, state, text string) {
	name, text = printable(name), printable(text)
	gap := strings.Repeat(" ", max(0, width-utf8.RuneCountInString(name))) + columnGap
	indent := max(width, utf8.RuneCountInString(name)) + len(columnGap)
	for i, line := range wrapped(text, p.columns-indent) {
		if i == 0 {
			fmt.Fprintln(&p.out, p.paint(state, name)+gap+line)
		} else {
			fmt.Fprintln(&p.out, strings.Repeat(" ", indent)+line)
		}
	}
}

// say adds a paragraph.
func (p *page) say(format string, args ...any) {
	for _, line := range wrapped(printable(fmt.Sprintf(format, args...)), min(p.columns, textColumns)) {
		fmt.Fprintln(&p.out, line)
	}
}

// textColumns is the greatest width of a paragraph. Longer lines are hard to read.
const textColumns = 80

// wrapped breaks a text at its spaces into lines of at most width. With a width below 20 it
// doesn't break the text. A quoted command stays in one line if it fits, so that people can
// copy it. A command after a colon and a word in a shell's quotes always stay in one line: a
// shell would run their parts as commands of their own.
func wrapped(text string, width int) (lines []string) {
	const glue = "\x00" // printable leaves none in text
	text = unbreakable.ReplaceAllStringFunc(text, func(whole string) string {
		begin := strings.IndexFunc(whole, func(r rune) bool { return r != ':' && r != ' ' })
		return whole[:begin] + strings.ReplaceAll(whole[begin:], " ", glue)
	})
	for width >= 20 && utf8.RuneCountInString(text) > width {
		line := string([]rune(text)[:width+1])
		i := strings.LastIndexByte(line, ' ')
		if quote := strings.LastIndexByte(line, '"'); strings.Count(line, `"`)%2 == 1 && quote > 1 && strings.IndexByte(text[quote+1:], '"') < width-1 {
			i = strings.LastIndexByte(line[:quote], ' ')
		}
		if i <= 0 {
			if i = strings.IndexByte(text, ' '); i <= 0 {
				break // one long word, such as a path
			}
		}
		lines, text = append(lines, strings.ReplaceAll(text[:i], glue, " ")), text[i+1:]
	}
	return append(lines, strings.ReplaceAll(text, glue, " "))
}

// unbreakable matches a command after a colon, up to "; " or ", ", and a word in single quotes.
var unbreakable = regexp.MustCompile(`: (sudo|serialspan|systemctl|kubectl|chmod|rm|mv|cp)( ('[^']*'|\\'|[^ ',;]|[,;][^ '])+)+|(^| )('[^']*'|\\')+`)

// The colours of a state.
const (
	green  = "\x1b[32m"
	yellow = "\x1b[33m"
	red    = "\x1b[31m"
	plain  = "\x1b[0m"
)

// paint gives a cell the colour of a state. Most states have none.
func (p *page) paint(state, cell string) string {
	if !p.colour {
		return cell
	}
	switch state {
	case string(client.NodeAlive), client.DeviceAvailable.String(), string(client.AttachmentConnected), string(client.AttachmentReady), "open":
		return green + cell + plain
	case client.DeviceInUse.String(), string(client.NodeSilent), string(client.AttachmentHolding), string(client.AttachmentWaiting):
		return yellow + cell + plain
	case string(client.NodeDead), client.DeviceFault.String(), client.DeviceAway.String(), string(client.AttachmentFailed), string(client.AttachmentKicked):
		return red + cell + plain
	}
	return cell
}
