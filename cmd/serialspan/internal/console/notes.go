package console

import (
	"cmp"
	"fmt"
	"io"
	"sync"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/registry/naming"
)

// note queues an event of the port, which is then shown beside the bytes. It does not
// block: if the terminal is stuck, events are dropped. The status still counts them.
func (c *console) note(e client.PortEvent) {
	select {
	case c.notes <- e:
	default:
	}
}

// showNotes shows the queued events until over is closed.
func (c *console) showNotes(over <-chan struct{}) {
	var before consoleSeen
	begin, end := "serialspan: ", "\n"
	if c.keys != nil {
		begin, end = "\r\n*** ", "\r\n" // the terminal is raw
	}
	for {
		select {
		case e := <-c.notes:
			text := before.text(e)
			if c.keys == nil && e.Kind != client.PortGap || c.keys.asked(e) {
				text = ""
			}
			if text != "" {
				fmt.Fprint(c.say, begin+naming.Printable(text)+end)
			}
		case <-over:
			return
		}
	}
}

// consoleSeen is the last state that was shown. The first state of each kind is not shown.
type consoleSeen struct {
	line      line.Settings
	known, on line.ModemLines
}

// text describes an event. It is empty if nothing changed. It leaves out DTR and RTS, which
// mostly this console sets itself.
func (s *consoleSeen) text(e client.PortEvent) string {
	switch e.Kind {
	case client.PortGap:
		return gapText(e)
	case client.PortLine:
		was := s.line
		if s.line = e.Line; !was.IsZero() {
			return fmt.Sprintf("line settings changed from %v to %v", was, e.Line)
		}
	case client.PortModem:
		was := *s
		s.known, s.on = e.Known, e.On
		if was.known == e.Known && (was.on^e.On)&^line.ModemOutputs != 0 {
			return "modem lines: " + modemText(e.Known, e.On)
		}
	case client.PortNote:
		return cmp.Or(e.Text, "the warning from before no longer applies")
	}
	return ""
}

func gapText(e client.PortEvent) string {
	what := "from"
	if e.ToDevice {
		what = "for"
	}
	count := fmt.Sprintf("up to %d bytes", e.Lost)
	switch {
	case e.Unknown && e.Lost == 0:
		count = "an unknown number of bytes"
	case e.Unknown:
		count = fmt.Sprintf("%d bytes or more", e.Lost)
	}
	return fmt.Sprintf("gap: %s %s the device were lost, after byte %d that it sent", count, what, e.Offset)
}

// lockedWriter lets several goroutines write whole lines.
type lockedWriter struct {
	mu sync.Mutex
	to io.Writer
}

func (w *lockedWriter) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.to.Write(p)
}
