package uart_test

import (
	"errors"
	"testing"

	"github.com/serialspan/serialspan/bridge/internal/uart"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/session"
)

func accepted(c uart.Config, capabilities ...string) *uart.State {
	s := uart.NewState(c)
	s.Accepted(session.Accept{Line: "9600e71", Capabilities: capabilities}, 0)
	return s
}

func TestWhatCountsAsARefusal(t *testing.T) {
	wanted := uart.SetLine(line.Settings{Baud: 74880, DataBits: 8, Parity: line.ParityEven})
	for _, row := range []struct {
		sent, failed session.Control
		want         uart.EventKind
	}{
		{wanted, session.Control{Line: "74880n81"}, uart.Refused},
		{wanted, session.Control{Line: "78000e81"}, uart.Refused},
		{wanted, session.Control{Line: "74766e81"}, 0},
		{wanted, session.Control{Line: "9600n81", Cause: session.CauseChanged}, uart.LineChanged},
		{wanted, session.Control{Line: "9600n81", Cause: session.CauseAway}, 0},
		{uart.Drive(line.DTR, 0), session.Control{Text: "input/output error"}, uart.Refused},
		{uart.Drive(line.DTR, 0), session.Control{Cause: session.CauseAway}, 0},
		{uart.BeginBreak(), session.Control{Cause: session.CauseRefused}, uart.Refused},
		{uart.Opened(), session.Control{Text: "input/output error"}, 0},
	} {
		s := accepted(uart.Config{}, session.CapabilityModem)
		r := s.Sent(row.sent, 1, 0)
		row.failed.Kind = session.KindFailed
		e, now := s.Received(row.failed, 0), s.Status()

		if e.Kind != row.want {
			t.Errorf("%+v: event kind = %d, want %d", row.failed, e.Kind, row.want)
		}
		if want := row.want == uart.Refused; errors.Is(r.Err, uart.ErrRefused) != want {
			t.Errorf("%+v: request error = %v; want ErrRefused: %v", row.failed, r.Err, want)
		}
		if e.Err != r.Err || now.Problem != r.Err {
			t.Errorf("%+v: event error = %v and problem = %v, want %v for both", row.failed, e.Err, now.Problem, r.Err)
		}
		if r.Err != nil && (now.Driven != 0 || now.IsBreaking) {
			t.Errorf("%+v: status = %+v, want the refused change reverted", row.failed, now)
		}
	}
}

func TestOnlyTheLastSetterRestatesTheLine(t *testing.T) {
	ours := uart.SetLine(line.Settings{Baud: 57600, DataBits: 8})
	for others, want := range map[string]bool{"": true, "57553n81": true, "300n81": false} {
		s := accepted(uart.Config{})
		s.Sent(ours, 1, 0)
		s.Received(session.Control{Kind: session.KindFailed, Cause: session.CauseChanged, Line: others}, 1)
		s.NewSession()
		var open session.Open
		s.Describe(&open)
		s.Accepted(session.Accept{Line: "1200n81"}, 0)

		if open.Line != ours.Line {
			t.Errorf("after %q: line in OPEN = %q, want %q", others, open.Line, ours.Line)
		}
		if s.IsDue() != want {
			t.Errorf("after %q: IsDue = %v, want %v", others, s.IsDue(), want)
		} else if want && s.Due() != ours {
			t.Errorf("after %q: Due = %+v, want %+v", others, s.Due(), ours)
		}
	}
}

func TestFramelessKeepsTheDevicesFrame(t *testing.T) {
	s := accepted(uart.Config{Frameless: true})
	r := s.Sent(uart.SetLine(line.Settings{Baud: 57600, DataBits: 8}), 1, 0)
	s.Received(session.Control{Kind: session.KindFailed, Line: "57553e71"}, 0)
	if got := s.Status().Line.String(); got != "57600e71" || r.Err != nil {
		t.Errorf("line = %s with error %v, want 57600e71 and nil", got, r.Err)
	}
}

func TestWhatIsNotSent(t *testing.T) {
	bare, reader := accepted(uart.Config{}), accepted(uart.Config{ReadOnly: true}, session.CapabilityModem)
	for _, row := range []struct {
		state *uart.State
		c     session.Control
		want  session.Kind
		err   error
	}{
		{bare, uart.Opened(), 0, nil},
		{bare, uart.Closed(), 0, nil},
		{bare, uart.Drain(), session.KindMark, nil},
		{bare, uart.BeginBreak(), session.KindBreak, nil}, // some ports without modem lines can still send a break
		{bare, uart.Drive(line.RTS, 0), 0, line.ErrNoSignals},
		{reader, uart.SetLine(line.Default()), 0, nil},
		{reader, uart.Drive(line.RTS, 0), 0, nil},
		{reader, uart.BeginBreak(), 0, nil},
		{reader, uart.Drain(), session.KindMark, nil},
	} {
		if c, err := row.state.Prepare(row.c); c.Kind != row.want || err != row.err || row.state.Status().Problem != err {
			t.Errorf("Prepare(%+v) = %+v, %v, want kind %v and error %v, also as the problem", row.c, c, err, row.want, row.err)
		}
	}
}
