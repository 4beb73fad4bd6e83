package output

import (
	"context"
	"io"
	"strings"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/terminal"
	"github.com/serialspan/serialspan/registry/naming"
)

// Streams are the standard input, output and error of a command.
type Streams struct {
	In       io.Reader
	Out, Err io.Writer
}

// Note writes a note to standard error.
func (s Streams) Note(format string, args ...any) {
	p := NewPage(s.Err)
	p.Note(format, args...)
	_, _ = p.Notes.WriteTo(s.Err) // there is nowhere else to report an error
}

// IsInteractive reports whether all streams are a terminal, and the command runs in its foreground. That does not
// prove that a person is there: "ssh -t" and Ansible give scripts such a terminal too.
func (s Streams) IsInteractive() bool {
	return terminal.IsForeground(s.In) && terminal.Is(s.Out) && terminal.Is(s.Err)
}

// Confirm asks the user a yes-or-no question. If the user only presses Enter, it returns byDefault.
func (s Streams) Confirm(ctx context.Context, question string, byDefault bool) (bool, error) {
	answer, err := terminal.Ask(ctx, s.In, s.Err, naming.Printable(question))
	if err != nil {
		return false, err
	}
	switch strings.ToLower(strings.TrimSpace(answer)) {
	case "":
		return byDefault, nil
	case "y", "yes":
		return true, nil
	}
	return false, nil
}
