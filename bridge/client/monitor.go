package client

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/serialspan/serialspan/bridge/capture"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/registry/naming"
)

// Monitor watches a device's traffic while others use the device. If the program reads too slowly, events
// are dropped and reported as a gap, so other users never have to wait. Only one goroutine may call Next.
// All other methods are safe for concurrent use.
type Monitor struct {
	stream
	began   time.Time     // see Began
	buf     []byte        // received records that Next decodes
	decoded int           // number of bytes in buf that Next has already decoded
	last    time.Duration // time of the last event
}

// OpenMonitor opens a device to watch its traffic. The device's rule must allow this host to read. ctx
// applies only to the open. The caller must close the monitor.
func (c *Client) OpenMonitor(ctx context.Context, device string) (*Monitor, error) {
	m, err := c.monitor(ctx, device, 0)
	if err != nil {
		return nil, err
	}
	if inForce, _ := m.use.Lines.Port(); !inForce.IsZero() {
		m.buf = capture.Append(m.buf, capture.Event{Kind: capture.Line, Text: inForce.String()})
	}
	return m, nil
}

// OpenHistory is like OpenMonitor, but returns past events first. since limits how far back they go, and 0
// means all that the device's owner has kept. An event of kind capture.Live separates past events from new
// ones. If the program reads slowly, events wait in the owner's history. A gap occurs only if the owner
// drops them from its history in the meantime.
func (c *Client) OpenHistory(ctx context.Context, device string, since time.Duration) (*Monitor, error) {
	if since <= 0 || since > session.MaxSince {
		since = session.MaxSince
	}
	since = max(since, time.Millisecond) // the unit of session.Open.SinceMillis
	m, err := c.monitor(ctx, device, since)
	if err != nil {
		return nil, err
	}
	if _, can := m.use.Lines.Port(); !slices.Contains(can, session.CapabilityHistory) {
		m.Close()
		name, _, _ := strings.Cut(device, "@")
		if !naming.Valid(name) { // the device was selected by labels
			name = "NAME"
		}
		next := fmt.Sprintf(`add "history: 1MB" to its rule, or run on that host: serialspan publish %s --history 1MB`, naming.ShellWord(name))
		return nil, Errorf(Failed, next, "read history of %q: history is not enabled on its host", device)
	}
	return m, nil
}

func (c *Client) monitor(ctx context.Context, device string, since time.Duration) (*Monitor, error) {
	m := &Monitor{stream: stream{device: device}, began: time.Now().Add(-since), buf: make([]byte, 0, maxUnread)}
	options := use.Options{Kind: capture.SessionKind, ReadOnly: true, Since: since}
	side := &monitorSink{sink: sink{&m.stream}, began: m.began, inHistory: since > 0}
	return m, c.open(ctx, &m.stream, side, TakePolite, options, func(use.Target) {})
}

// Began returns the time, on this host's clock, from which the times of events are measured.
func (m *Monitor) Began() time.Time { return m.began }

// Next returns the next event. The event's Data is valid until the next call. Next blocks until there is
// an event, until the device is permanently lost (an *Error says why), or until Close is called
// (net.ErrClosed). After an outage that ended a session, it returns a Gap.
func (m *Monitor) Next() (capture.Event, error) {
	for {
		e, size, err := capture.Decode(m.buf[m.decoded:])
		if err != nil {
			return capture.Event{}, fmt.Errorf("monitor %q: %w; check that the device's host runs the same version as this program", m.device, err)
		}
		if size > 0 {
			m.decoded += size
			if e.Kind != capture.FromDevice && e.Kind != capture.ToDevice && e.At == 0 {
				e.At = m.last // events that Apply creates have no time of their own
			}
			m.last = e.At
			return e, nil
		}

		m.buf = m.buf[:copy(m.buf, m.buf[m.decoded:])]
		m.decoded = 0
		if len(m.buf) == cap(m.buf) {
			m.buf = append(m.buf, 0)[:len(m.buf)]
		}

		n, err := m.read(m.buf[len(m.buf):cap(m.buf)], -1)
		m.buf = m.buf[:len(m.buf)+n]
		if err != nil {
			return capture.Event{}, err
		}
	}
}

// Status returns the status of the session with the device's owner.
func (m *Monitor) Status() use.Status { return m.use.Status() }

// Close closes the monitor and unblocks Next.
func (m *Monitor) Close() error {
	m.close()
	return nil
}

// monitorSink is the link.Sink of a monitor's session. It delivers only complete records, and converts
// controls into records. That works because the owner sends controls only between complete records.
type monitorSink struct {
	sink
	began time.Time

	// Guarded by stream.mu.
	partial      []byte        // start of an incomplete record
	sessionStart time.Duration // start of the current session; the times in its records are relative to it
	inHistory    bool          // set while past events arrive, until a record of kind capture.Live
}

// SessionBegins drops any incomplete record of the previous session. If afterGap is set, it adds a gap.
func (s *monitorSink) SessionBegins(afterGap bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.partial = s.partial[:0]
	if afterGap {
		s.sessionStart = time.Since(s.began)
		s.inHistory = false
		s.add(capture.Append(nil, capture.Event{Kind: capture.Gap, Direction: capture.FromDevice, Unknown: true}))
	}
}

// add appends the complete records in p to buf, and keeps the rest in partial. The caller holds mu.
func (s *monitorSink) add(p []byte) {
	s.partial = append(s.partial, p...)
	whole := 0
	for {
		e, size, err := capture.Decode(s.partial[whole:])
		if size == 0 && err == nil {
			break
		}
		if err != nil { // pass the bytes on, so that Next reports the error
			s.buf = append(s.buf, s.partial[whole:]...)
			whole = len(s.partial)
			break
		}

		if e.Kind == capture.Live {
			s.inHistory = false
		}
		e.At += s.sessionStart
		s.buf = capture.Append(s.buf, e)
		whole += size
	}

	s.partial = s.partial[:copy(s.partial, s.partial[whole:])]
	s.changed.Broadcast()
}

// TryWrite implements link.Sink.
func (s *monitorSink) TryWrite(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.buf) >= maxUnread {
		return 0, nil
	}
	s.add(p)
	return len(p), nil
}

// Write implements link.Sink.
func (s *monitorSink) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for len(s.buf) >= maxUnread {
		if s.deadlinePassed {
			return 0, os.ErrDeadlineExceeded
		}
		s.changed.Wait()
	}
	s.add(p)
	return len(p), nil
}

// Apply implements link.Sink.
func (s *monitorSink) Apply(_ context.Context, c session.Control) {
	var e capture.Event
	switch c.Kind {
	case session.KindGap:
		e = capture.Event{Kind: capture.Gap, Direction: capture.FromDevice, Lost: c.Lost, Unknown: c.Unknown}
	case session.KindModem:
		e = capture.Event{Kind: capture.Modem, Mask: line.ModemLines(c.Mask), On: line.ModemLines(c.Bits)}
	case session.KindPort:
		e = capture.Event{Kind: capture.Port, Open: c.Bits == session.PortOpen, Text: c.Text}
	case session.KindUsers:
		e = capture.Event{Kind: capture.Note, Text: "in use by: " + cmp.Or(c.Text, "nobody")}
	case session.KindFailed:
		e = capture.Event{Kind: capture.Line, Text: c.Line}
	}
	if e.Kind == 0 || (e.Kind == capture.Line && e.Text == "") {
		return
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.inHistory { // a control describes the current state, so it must not appear before the history
		s.add(capture.Append(nil, e))
	}
}
