// Package output writes text for people: pages, tables and notes that fit the terminal, and
// short forms of durations and sizes.
//
// Text from users, sticks and other hosts must not be able to control the terminal, add lines, or change a
// command that somebody copies. So every value is printed through a Page, naming.Printable, naming.ShellWord or
// %q. TestArchPrinted checks that in each package that imports this one.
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

// Page collects the output of a command: lines for standard output, and notes for standard error.
type Page struct {
	Out, Notes    bytes.Buffer
	Columns, Rows int  // the size of the terminal; 0 if the output is not a terminal
	colour        bool // whether to write escape sequences
}

// NewPage returns an empty page for w. The page uses colour on a terminal, unless NO_COLOR (no-color.org) is set
// or TERM is "dumb".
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

// Line adds a line with a name and a value.
func (p *Page) Line(name, format string, args ...any) {
	name = fmt.Sprintf("%-13s ", name)
	lines := Wrap(fmt.Sprintf(format, args...), p.Columns-len(name))
	fmt.Fprintln(&p.Out, name+strings.Join(lines, "\n"+strings.Repeat(" ", len(name))))
}

// Entry adds a name, padded to width, with a text beside it. On a terminal, a long text is wrapped and indented.
// The name is shown in the colour for state.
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

// TextColumns is the maximum width of a paragraph. Longer lines are hard to read.
const TextColumns = 80

// Wrap makes a text printable, and breaks it into lines of at most width. With a width below 20 it
// returns one line.
func Wrap(text string, width int) []string { return wrapped(naming.Printable(text), width) }

// wrapped breaks a text at its spaces into lines of at most width. With a width below 20 it does not break the
// text. A command in double quotes stays on one line if it fits, so that users can copy it. A command after a
// colon and a word in single quotes always stay on one line, because a shell would run each part as a separate
// command.
func wrapped(text string, width int) (lines []string) {
	const glue = "\x00" // replaces spaces that must not break; naming.Printable has removed NUL from text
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

// unbreakable matches text that must stay on one line: a command after a colon, up to "; " or ", ", or a word in
// single quotes.
var unbreakable = regexp.MustCompile(`: (sudo|serialspan|systemctl|rc-service|kubectl|chmod|rm|mv|cp)( ('[^']*'|\\'|[^ ',;]|[,;][^ '])+)+|(^| )('[^']*'|\\')+`)

// These escape sequences set the colours for states.
const (
	green  = "\x1b[32m"
	yellow = "\x1b[33m"
	red    = "\x1b[31m"
	plain  = "\x1b[0m"
)

// paint returns cell in the colour for state. Most states have no colour.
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
	_, notesErr := bytes.NewReader(p.Notes.Bytes()).WriteTo(notes) // does not call Write if there are no notes
	return errors.Join(err, notesErr)
}

// Redraw draws the page over the previous one. It omits the lines that do not fit on the terminal.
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
