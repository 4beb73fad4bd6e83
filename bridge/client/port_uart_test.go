package client_test

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"go.bug.st/serial"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/internal/stream/link"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
)

var sharedBoard = publish.Config{Policy: profile.Policy{Rules: []profile.Rule{
	{Name: "board", Match: profile.Match{Path: bridgetest.Pinned.Path}, Busy: profile.BusyShare},
}}}

func withBoard(t *testing.T, test func(*testing.T, *bridgetest.Fixture, *client.Port)) {
	synctest.Test(t, func(t *testing.T) {
		f := bridgetest.NewFixture(t, sharedBoard, bridgetest.Pinned)
		defer f.Close()
		p := openPort(f, f.Device("board").Name, client.PortOptions{})
		defer p.Close()
		test(t, f, p)
	})
}

func TestPortOutputsOutliveTheOwner(t *testing.T) {
	withBoard(t, func(t *testing.T, f *bridgetest.Fixture, p *client.Port) {
		if err := errors.Join(p.SetDTR(true), p.SetRTS(false)); err != nil {
			t.Fatal(err)
		}
		_ = f.Port(bridgetest.Pinned.Path).SetModem(line.ModemOutputs, line.ModemOutputs) // reopening a real tty raises both lines
		f.RestartOwner(sharedBoard)
		time.Sleep(5 * time.Second)
		if _, on := p.Modem(); on&line.ModemOutputs != line.DTR {
			t.Errorf("modem lines = %v, want DTR on and RTS off", on)
		}
	})
}

func TestPortIgnoresTheLineOfAnother(t *testing.T) {
	withBoard(t, func(t *testing.T, f *bridgetest.Fixture, p *client.Port) {
		other := f.DialOwner(session.Open{Device: "board"})
		time.AfterFunc(time.Second, func() { other.Control(session.Control{Kind: session.KindLine, Line: "300n81"}) })
		if err := p.Break(2 * time.Second); err != nil || p.Line().Baud != 300 {
			t.Errorf("Break = %v with Line = %v, want nil and 300 baud", err, p.Line())
		}
		late, err := f.Consumer(2, 0).Open("board", client.PortOptions{Mode: &serial.Mode{BaudRate: 57600}})
		if err != nil {
			t.Fatal(err)
		}
		defer late.Close()
		if got := f.Port(bridgetest.Pinned.Path).Line(); got.Baud != 57600 {
			t.Errorf("settings after the next open = %v, want 57600 baud", got)
		}
	})
}

func TestPortTakesSettingsWhileAway(t *testing.T) {
	withBoard(t, func(t *testing.T, f *bridgetest.Fixture, p *client.Port) {
		f.Unplug()
		synctest.Wait()
		if err := errors.Join(p.SetDTR(false), p.SetMode(&serial.Mode{BaudRate: 1200}), p.Drain()); err != nil {
			t.Error(err)
		}
		f.Plug(bridgetest.Pinned)
		time.Sleep(5 * time.Second)
		if spec := f.Port(bridgetest.Pinned.Path).Spec(); spec.DTR != line.DriveOff || spec.Line.Baud != 1200 {
			t.Errorf("the port was reopened with %+v, want DTR off and 1200 baud", spec)
		}
	})
}

// A version 0.2.0 owner reports a CP2102N's actual, rounded baud rate. The client must accept that as the
// requested rate.
func TestPortTakesARoundedRateOfAnOlderOwner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := bridgetest.NewFixture(t, sharedBoard, bridgetest.Pinned)
		defer f.Close()
		f.Set(func() { f.Serve = roundingOwner })
		p := openPort(f, f.Device("board").Name, client.PortOptions{Mode: &serial.Mode{BaudRate: 115200}})
		defer p.Close()
		if err := p.SetMode(&serial.Mode{BaudRate: 57600}); err != nil || p.Line().Baud != 57600 {
			t.Errorf("SetMode = %v with Line = %v, want nil and 57600 baud", err, p.Line())
		}
		err := p.SetMode(&serial.Mode{BaudRate: 57600, Parity: serial.MarkParity})
		if e, ok := errors.AsType[*client.PortError](err); !ok || e.Code() != serial.InvalidParity || !errors.Is(err, client.Failed) {
			t.Errorf("SetMode with mark parity = %v, want InvalidParity and Failed", err)
		}
	})
}

// roundingOwner is a fake owner that starts at 115384 baud, and reports 57553n81 after every settings change.
func roundingOwner(conn net.Conn) {
	defer conn.Close()
	frames := link.NewFrameReader(conn)
	f, err := frames.Next()
	if err != nil {
		return
	}
	open, _ := session.ParseOpen(f.Payload)
	accept, _ := session.AppendAccept(nil, session.Accept{Protocol: session.Protocol, ID: open.ID, Window: session.DefaultWindow, Line: "115384n81"})
	_, _ = conn.Write(accept)
	chip := new(roundingChip)
	chip.link = link.NewOwner(open.ID, 0, chip, slog.New(slog.DiscardHandler))
	_ = chip.link.Connect(conn, 0, open.Window)
	_ = chip.link.Serve(conn, frames)
	chip.link.Close(session.CloseError{Code: session.CodeNormal})
	chip.link.Wait()
}

type roundingChip struct {
	link.Sink // nil, since no data is sent
	link      *link.Owner
}

func (*roundingChip) SetWriteDeadline(time.Time) error { return nil }

func (r *roundingChip) Apply(_ context.Context, c session.Control) {
	if c.Kind == session.KindLine {
		_ = r.link.Control(session.Control{Kind: session.KindFailed, Line: "57553n81"})
	}
}
