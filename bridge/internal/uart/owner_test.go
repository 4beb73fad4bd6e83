package uart_test

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/internal/uart"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
)

// controlSink drops all bytes, and gives the UART its controls.
type controlSink struct{ *uart.UART }

func (controlSink) Write(b []byte) (int, error)            { return len(b), nil }
func (controlSink) TryWrite(b []byte) (int, error)         { return len(b), nil }
func (controlSink) SetWriteDeadline(time.Time) error       { return nil }
func (controlSink) Apply(context.Context, session.Control) {}

func configWith(rule profile.Rule) publish.Config {
	rule.Name, rule.Match = "dev", profile.Match{Path: bridgetest.Pinned.Path}
	return publish.Config{Policy: profile.Policy{Rules: []profile.Rule{rule}}}
}

// begin starts a use for a new UART. It returns before there is a session.
func begin(w *bridgetest.World) (*uart.UART, *use.Use) {
	synctest.Wait()
	config, local := w.Uses(1, time.Minute), uart.New(func() {})
	u := use.New(&config, slog.New(slog.DiscardHandler), controlSink{local}, use.NewRight(session.TakeNormal), use.Options{Device: "dev"})
	local.Attach(u)
	u.Start(w.Ctx, &w.Running, func(error) {})
	return local, u
}

func happened(w *bridgetest.World) string {
	var all []string
	for _, event := range w.Port(bridgetest.Pinned.Path).Happened() {
		_, what, _ := strings.Cut(event, " ")
		all = append(all, what)
	}
	return strings.Join(all, ", ")
}

func TestFixedLinesIgnoreOpenAndClose(t *testing.T) {
	for want, rule := range map[string]profile.Rule{
		"none, dtr+rts, none": {},
		"dtr, dtr+rts, none":  {DTR: line.DriveOn},
		"none, rts, none":     {DTR: line.DriveOff},
		"dtr, none":           {DTR: line.DriveOn, RTS: line.DriveOff},
	} {
		synctest.Test(t, func(t *testing.T) {
			w := bridgetest.NewWorld(t, configWith(rule), bridgetest.Pinned)
			defer w.Close()
			_, u := begin(w)
			port := w.Port(bridgetest.Pinned.Path)
			port.Drive(line.DTR, rule.DTR != line.DriveOff) // as the driver's open
			port.Drive(line.RTS, rule.RTS != line.DriveOff)
			synctest.Wait()
			u.Finish(time.Second, nil)
			local, _ := begin(w)
			synctest.Wait()
			local.Raise() // the owner has set the lines
			local.Drop()
			local.Raise()
			_ = local.Drive(line.ModemOutputs, 0) // a program may move any line
			if got := happened(w); got != want {
				t.Errorf("the outputs were %q, want %q", got, want)
			}
		})
	}
}

func TestCloseMovesNoLineWithHUPCLOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := bridgetest.NewWorld(t, configWith(profile.Rule{HUPCL: line.DriveOff}), bridgetest.Pinned)
		defer w.Close()
		local, _ := begin(w)
		local.Drop()
		_ = local.Drive(line.RTS, line.RTS)
		if got, want := happened(w), "rts"; got != want {
			t.Errorf("the outputs were %q, want %q", got, want)
		}
	})
}

// Raise restores the outputs of a session's first report, so that must not be older than the session.
func TestOpenRaisesAfterTheCloseOfAnEarlierSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := bridgetest.NewWorld(t, configWith(profile.Rule{Busy: profile.BusyShare}), bridgetest.Pinned)
		defer w.Close()
		first, _ := begin(w)
		w.Port(bridgetest.Pinned.Path).DelayModem(time.Millisecond)
		first.Drop()
		second, _ := begin(w)
		<-time.After(time.Second)
		second.Drop()
		second.Raise()
		if got, want := happened(w), "none, dtr+rts, none, dtr+rts"; got != want {
			t.Errorf("the outputs were %q, want %q", got, want)
		}
	})
}

// A board leaves the bus after the touch at 1200 baud, and its program opens the port meanwhile.
func TestOpenFailsNoLaterCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := bridgetest.NewWorld(t, configWith(profile.Rule{}), bridgetest.Pinned)
		defer w.Close()
		earlier, u := begin(w)
		earlier.Drop() // the simulated port has its outputs on only from the second session on
		u.Finish(time.Second, nil)
		local, _ := begin(w)
		synctest.Wait()
		local.Drop()
		synctest.Wait()
		w.Unplug()
		synctest.Wait()
		local.Raise()
		_ = local.SetLine(line.Settings{Baud: 57600, DataBits: 8})
		if err := local.Confirm(t.Context()); err != nil {
			t.Errorf("the settings after the open: %v", err)
		}
		_ = local.Break(time.Second)
		if err := local.Confirm(t.Context()); !errors.Is(err, uart.ErrRefused) {
			t.Errorf("a break without the device: %v", err)
		}
	})
}

func TestStateReachesARestartedOwner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := bridgetest.NewWorld(t, configWith(profile.Rule{}), bridgetest.Pinned)
		defer w.Close()
		local, u := begin(w)
		synctest.Wait()
		_ = local.SetBreak(true)
		_ = local.Drive(line.ModemOutputs, line.RTS)
		synctest.Wait()
		w.RestartOwner(configWith(profile.Rule{}))
		<-time.After(5 * time.Second)
		_ = local.Drive(line.DTR, line.DTR)
		u.Finish(time.Second, nil)
		if got, want := happened(w), "rts, break on, dtr+rts, break off"; got != want {
			t.Errorf("the new owner did %q, want %q", got, want)
		}
	})
}

func TestWhatCountsAsARefusal(t *testing.T) {
	for _, row := range []struct {
		failed    session.Control
		isRefusal bool
	}{
		{session.Control{Line: "74880n81"}, true},
		{session.Control{Line: "76800e81"}, true},
		{session.Control{Text: "input/output error"}, true},
		{session.Control{Line: "74766e81"}, false},
		{session.Control{Line: "9600n81", Text: "set by attic"}, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			w := bridgetest.NewWorld(t, configWith(profile.Rule{}), bridgetest.Pinned)
			defer w.Close()
			local, _ := begin(w)
			_ = local.SetLine(line.Settings{Baud: 74880, DataBits: 8, Parity: line.ParityEven})
			synctest.Wait()
			row.failed.Kind = session.KindFailed
			local.ControlArrived(row.failed)
			first, second := local.Confirm(t.Context()), local.Confirm(t.Context())
			if errors.Is(first, uart.ErrRefused) != row.isRefusal || second != nil || local.Problem() != first {
				t.Errorf("%+v: Confirm returns %v, then %v; the problem is %v", row.failed, first, second, local.Problem())
			}
		})
	}
}
