package view

import (
	"bufio"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/serialspan/serialspan/bridge/capture"
	"github.com/serialspan/serialspan/registry/naming"
)

// Transcript prints a device's output as a terminal would have shown it, with a timestamp on each line. Lines
// that begin with *** do not come from the device. They mark places where text may be missing.
type Transcript struct {
	out     *bufio.Writer
	timeOf  func(at time.Duration) string
	decoder TextDecoder
}

// NewTranscript returns a Transcript. timeOf formats the time of an event.
func NewTranscript(to io.Writer, timeOf func(at time.Duration) string) *Transcript {
	return &Transcript{out: bufio.NewWriter(to), timeOf: timeOf}
}

// Show prints the lines that e completes.
func (t *Transcript) Show(e capture.Event) error {
	switch {
	case e.Kind == capture.FromDevice:
		return t.print(t.decoder.Decode(e.At, e.Data))
	case e.Kind == capture.Gap && e.Direction == capture.FromDevice, e.Kind == capture.Port,
		e.Kind == capture.Note && strings.HasPrefix(e.Text, capture.RestartNote):
		return t.print(append(t.decoder.Flush(), TextLine{At: e.At, Text: "*** " + eventText(e)}))
	}
	return nil
}

// Flush prints the unfinished last line, such as a prompt.
func (t *Transcript) Flush() error { return t.print(t.decoder.Flush()) }

func (t *Transcript) print(lines []TextLine) error {
	for _, line := range lines {
		fmt.Fprintln(t.out, naming.Printable(strings.TrimRight(t.timeOf(line.At)+" "+line.Text, " ")))
	}
	return t.out.Flush()
}
