// Package output writes text for people: pages, tables and notes that fit the terminal, and
// short forms of durations and sizes.
//
// Texts of users, sticks and other hosts must not control the terminal, add lines, or change a
// command that somebody copies. So a value is printed by a Page, by naming.Printable, by
// naming.ShellWord or with %q. TestArchPrinted checks that in each package that imports this one.
package output

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"strings"
	"unicode/utf8"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/terminal"
	"github.com/serialspan/serialspan/registry/naming"
)

// Page is what a command shows to people: lines for standard output, and notes for standard
// error.
type Page struct {
	Out, Notes    bytes.Buffer
	Columns, Rows int  // of the terminal; 0: the output is no terminal
	colour        bool // whether to write escape sequences
}

// NewPage returns an empty page for w. There is colour on a terminal, unless
// NO_COLOR (no-color.org) is set or the terminal is dumb.
func NewPage(w io.Writer) *Page {
	p := &Page{}
	p.Columns, p.Rows = terminal.Size(w)
	p.colour = terminal.Is(w) && os.Getenv("NO_COLOR") == "" && os.Getenv("TERM") != "dumb"
	return p
}

// Note adds a note. On a terminal a long one is broken into lines.
func (p *Page) Note(format string, args ...any) {
	const indent = "  "
	lines := Wrap("serialspan: "+fmt.Sprintf(format, args...), p.Columns-len(indent))
	fmt.Fprintln(&p.Notes, strings.Join(lines, "\n"+indent))
}

// Line adds a line of a name and a value.
func (p *Page) Line(name, format string, args ...any) {
	name = fmt.Sprintf("%-13s ", name)
	lines := Wrap(fmt.Sprintf(format, args...), p.Columns-len(name))
	fmt.Fprintln(&p.Out, name+strings.Join(lines, "\n"+strings.Repeat(" ", len(name))))
}

// Entry adds a name, padded to width, and a text beside it. On a terminal a long text is
// broken into lines below each other. The name has the colour of state.
func (p *Page) Entry(width int, name, state, text string) {
	name = naming.Printable(name)
	text = naming.Printable(text)
	gap := strings.Repeat(" ", max(0, width-utf8.RuneCountInString(name))) + columnGap
	indent := max(width, utf8.RuneCountInString(name)) + len(columnGap)
	for i, line := range wrapped(text, p.Columns-indent) {
		if i == 0 {
			fmt.Fprintln(&p.Out, p.paint(state, name)+gap+line)
		} else {
			fmt.Fprintln(&p.Out, strings.Repeat(" ", indent)+line)
		}
	}
}

// Say adds a paragraph.
func (p *Page) Say(format string, args ...any) {
	for _, line := range wrapped(naming.Printable(fmt.Sprintf(format, args...)), min(p.Columns, TextColumns)) {
		fmt.Fprintln(&p.Out, line)
	}
}

// TextColumns is the greatest width of a paragraph. Longer lines are hard to read.
const TextColumns = 80

// Wrap makes a text printable, and breaks it into lines of at most width. With a width below 20 it
// returns one line.
func Wrap(text string, width int) []string { return wrapped(naming.Printable(text), width) }

// wrapped breaks a text at its spaces into lines of at most width. With a width below 20 it
// doesn't break the text. A quoted command stays in one line if it fits, so that people can
// copy it. A command after a colon and a word in a shell's quotes always stay in one line: a
// shell would run their parts as commands of their own.
func wrapped(text string, width int) (lines []string) {
	const glue = "\x00" // naming.Printable leaves none in text
	text = unbreakable.ReplaceAllStringFunc(text, func(whole string) string {
		begin := strings.IndexFunc(whole, func(r rune) bool { return r != ':' && r != ' ' })
		return whole[:begin] + strings.ReplaceAll(whole[begin:], " ", glue)
	})
	for width >= 20 && utf8.RuneCountInString(text) > width {
		line := string([]rune(text)[:width+1])
		i := strings.LastIndexByte(line, ' ')
		quote := strings.LastIndexByte(line, '"')
		endsInsideQuotes := strings.Count(line, `"`)%2 == 1
		if endsInsideQuotes && quote > 1 && strings.IndexByte(text[quote+1:], '"') < width-1 {
			i = strings.LastIndexByte(line[:quote], ' ')
		}
		if i <= 0 {
			i = strings.IndexByte(text, ' ')
			if i <= 0 {
				break // one long word, such as a path
			}
		}
		lines = append(lines, strings.ReplaceAll(text[:i], glue, " "))
		text = text[i+1:]
	}
	return append(lines, strings.ReplaceAll(text, glue, " "))
}

// unbreakable matches a command after a colon, up to "; " or ", ", and a word in single quotes.
var unbreakable = regexp.MustCompile(`: (sudo|serialspan|systemctl|rc-service|kubectl|chmod|rm|mv|cp)( ('[^']*'|\\'|[^ ',;]|[,;][^ '])+)+|(^| )('[^']*'|\\')+`)

// The colours of a state.
const (
	green  = "\x1b[32m"
	yellow = "\x1b[33m"
	red    = "\x1b[31m"
	plain  = "\x1b[0m"
)

// paint gives a cell the colour of a state. Most states have none.
func (p *Page) paint(state, cell string) string {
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

// Write writes the lines of a page to out, and its notes to notes.
func (p *Page) Write(out, notes io.Writer) error {
	_, err := out.Write(p.Out.Bytes())
	_, notesErr := bytes.NewReader(p.Notes.Bytes()).WriteTo(notes) // makes no write if there are no notes
	return errors.Join(err, notesErr)
}

// Redraw draws a page over the one before. It leaves out the lines for which the terminal has
// no rows.
func (p *Page) Redraw(w io.Writer, first bool) error {
	const (
		home      = "\x1b[H"
		clear     = "\x1b[2J"
		restOfRow = "\x1b[K"
		below     = "\x1b[J"
	)
	var screen bytes.Buffer
	if first {
		screen.WriteString(clear)
	}
	screen.WriteString(home)
	lines := bytes.Split(bytes.TrimSuffix(append(p.Out.Bytes(), p.Notes.Bytes()...), []byte("\n")), []byte("\n"))
	if most := p.Rows - 1; len(lines) > most {
		lines = append(lines[:max(most-1, 0)], fmt.Appendf(nil, "… %d more lines", len(lines)-most+1))
	}
	for _, line := range lines {
		screen.Write(line)
		screen.WriteString(restOfRow + "\n")
	}
	screen.WriteString(below)
	_, err := w.Write(screen.Bytes())
	return err
}
