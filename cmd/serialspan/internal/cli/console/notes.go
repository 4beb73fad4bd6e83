package console

import (
	"errors"
	"fmt"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/output"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/view"
	"github.com/serialspan/serialspan/registry"
	"github.com/serialspan/serialspan/registry/naming"
)

// note queues a port event, to be shown between the device's bytes. It does not block: if the terminal is stuck,
// events are dropped. The status line still counts all gaps.
func (c *console) note(e client.PortEvent) {
	if e.Kind == client.PortGap && e.Unknown && (e.ToDevice || e.BothWays) {
		c.mayHaveLostInput.Store(true)
	}
	if e.Kind == client.PortGap && e.Answered {
		c.answered.Add(e.Lost)
	}
	if e.Kind == client.PortWaiting {
		if c.device.waits {
			c.device.replace(nil, client.Errorf(client.Busy, "", "%s", e.Text))
		} else { // with a pipe, showNotes starts only after the open
			c.show(c.device.name + ": " + e.Text + "; waiting for it")
		}
		return
	}
	e.Offset += c.device.offset.Load()
	select {
	case c.notes <- e:
	default:
	}
}

// showNotes shows the queued events until the channel over is closed. If the input is a pipe, it shows only gaps.
func (c *console) showNotes(over <-chan struct{}) {
	var before shownState
	for {
		select {
		case e := <-c.notes:
			text := before.describeEvent(e)
			if e.Kind == client.PortNote {
				text = c.describeChange(&before)
				if before.state == away { // discard now, because the device may be back before the pacer's pause ends
					c.countDiscarded(c.backlog.discard())
				}
			}

			mayShow := c.keys != nil || e.Kind == client.PortGap
			if text != "" && mayShow && !c.keys.wasRequested(e) {
				c.showLogError(c.log.note(naming.Printable(text)))
				c.show(text)
			}

			if before.state == interrupted { // the session would buffer the rest, and later deliver it without the pauses
				c.backlog.stop()
			}
		case <-over:
			return
		}
	}
}

// show displays a message between the device's bytes.
func (c *console) show(text string) {
	if c.keys != nil {
		c.messages.show(text)
	} else {
		output.Streams{Err: c.messages}.Note("%s", text)
	}
}

// showLogError shows the error of a write to the log, if there is one. The console keeps running.
func (c *console) showLogError(err error) {
	if err != nil {
		c.show(err.Error())
	}
}

// describeChange describes how the device's condition differs from the one last shown, and updates seen. It
// returns "" if nothing has changed.
func (c *console) describeChange(seen *shownState) string {
	was, wasNote := seen.state, seen.note
	now, note := c.device.condition()
	if now == interrupted && was == away { // do not report a broken connection while the device is unavailable anyway
		return ""
	}

	seen.state = now
	seen.note = note
	isAwayWithoutReason := now == away && note == unknownReason
	switch {
	case now == was && (note == wasNote || isAwayWithoutReason):
		seen.note = wasNote
		return ""
	case now == away && was != away:
		return note + "; waiting for it, and discarding what you type"
	case now != connected:
		return note
	case was == interrupted:
		return withNote("the connection is back", note)
	case was == connected && note == "":
		return "the previous warning no longer applies"
	case was == connected:
		return note
	}

	text := "connected"
	if port, _ := c.device.current(); port != nil {
		text = connectedText(port)
	}
	if n := c.discarded.Swap(0); n > 0 {
		text += fmt.Sprintf("; %s that you typed did not reach it", output.Size(n))
	}
	return withNote(text, note)
}

func withNote(text, note string) string {
	if note == "" {
		return text
	}
	return text + "; " + note
}

func connectedText(port *client.Port) string {
	return fmt.Sprintf("connected to %s, %s", view.StickText(port.Stick()), output.Dash(port.Line().String()))
}

// unknownReason is shown for an unavailable device if the actual error would mean nothing to the user.
const unknownReason = "the device cannot be reached"

// condition returns the state of the connection, and a message that describes it. The message is empty if all is
// normal.
func (d *device) condition() (connectionState, string) {
	port, now, why := d.state()
	switch now {
	case interrupted:
		return now, "the connection to the device is broken; trying again. What you type is waiting, and is sent when the connection is back"
	case connected:
		if users := port.Status().Users; users != "" {
			return now, "also in use by: " + users
		}
		return now, ""
	}
	if errors.Is(why, client.ErrNoAgent) {
		return now, "the agent is not running on this host"
	}
	if reason := client.AsError(view.Reason(d.name, why)); reason != nil && reason.Code != client.Failed {
		cause, _ := registry.Detail(reason.Text).Split() // the words of the agent or the owner may end with advice
		return now, cause
	}
	return now, unknownReason
}

// shownState is the state that was last shown to the user. The initial value of each field is not shown.
type shownState struct {
	line      line.Settings
	known, on line.ModemLines
	state     connectionState
	note      string // the last message from device.condition
}

// describeEvent describes an event, or returns "" if nothing has changed. It ignores changes of DTR and RTS,
// because this console usually sets those itself.
func (s *shownState) describeEvent(e client.PortEvent) string {
	switch e.Kind {
	case client.PortGap:
		return gapText(e)
	case client.PortLine:
		was := s.line
		s.line = e.Line
		if !was.IsZero() && was != e.Line && s.state != away { // the message that the device is back includes the line settings
			return fmt.Sprintf("line settings changed from %v to %v", was, e.Line)
		}
	case client.PortModem:
		was := *s
		s.known, s.on = e.Known, e.On
		if was.known == e.Known && (was.on^e.On)&^line.ModemOutputs != 0 {
			return "modem lines: " + modemText(e.Known, e.On)
		}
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
	verb := "were lost"
	if e.Answered {
		verb = "may have been lost"
	}
	return fmt.Sprintf("gap: %s %s the device %s, after byte %d of its output", count, what, verb, e.Offset)
}
