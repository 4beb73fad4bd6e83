package use_test

import (
	"context"
	"errors"
	"log/slog"
	"slices"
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

// discardSink drops all bytes and controls.
type discardSink struct{}

func (discardSink) Write(b []byte) (int, error)            { return len(b), nil }
func (discardSink) TryWrite(b []byte) (int, error)         { return len(b), nil }
func (discardSink) SetWriteDeadline(time.Time) error       { return nil }
func (discardSink) Apply(context.Context, session.Control) {}
func (discardSink) Purge(uint64)                           {}

func pinnedWith(rule profile.Rule) publish.Config {
	rule.Name, rule.Match = "dev", profile.Match{Path: bridgetest.Pinned.Path}
	return publish.Config{Policy: profile.Policy{Rules: []profile.Rule{rule}}}
}

// beginUse starts a use. It returns before there is a session.
func beginUse(f *bridgetest.Fixture, o use.Options) *use.Use {
	synctest.Wait()
	config := f.Uses(1, time.Minute)
	o.Device = "dev"
	u := use.New(&config, slog.New(slog.DiscardHandler), discardSink{}, use.NewMemory(session.TakeNormal), o)
	u.Start(f.Ctx, &f.Running, func(error) {})
	return u
}

// happened returns the port's history of modem output changes and breaks.
func happened(f *bridgetest.Fixture) string {
	synctest.Wait()
	var all []string
	for _, event := range f.Port(bridgetest.Pinned.Path).Happened() {
		_, what, _ := strings.Cut(event, " ")
		all = append(all, what)
	}
	return strings.Join(slices.Compact(all), ", ")
}

func TestFixedLinesIgnoreOpenAndClose(t *testing.T) {
	for want, rule := range map[string]profile.Rule{
		"none, dtr+rts, none": {},
		"dtr, dtr+rts, none":  {DTR: line.DriveOn},
		"none, rts, none":     {DTR: line.DriveOff},
		"dtr, none":           {DTR: line.DriveOn, RTS: line.DriveOff},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := bridgetest.NewFixture(t, pinnedWith(rule), bridgetest.Pinned)
			defer f.Close()
			u := beginUse(f, use.Options{})
			port := f.Port(bridgetest.Pinned.Path)
			port.Drive(line.DTR, rule.DTR != line.DriveOff) // simulate the driver raising the lines on open
			port.Drive(line.RTS, rule.RTS != line.DriveOff)
			synctest.Wait()
			u.Finish(time.Second, nil)

			u = beginUse(f, use.Options{})
			synctest.Wait()
			u.Lines.Control(uart.Closed())
			u.Lines.Control(uart.Opened())
			u.Lines.Drive(line.ModemOutputs, 0) // a program can still change fixed lines explicitly
			if got := happened(f); got != want {
				t.Errorf("the outputs were %q, want %q", got, want)
			}
		})
	}
}

func TestCloseMovesNoLineWithHUPCLOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := bridgetest.NewFixture(t, pinnedWith(profile.Rule{HUPCL: line.DriveOff}), bridgetest.Pinned)
		defer f.Close()
		u := beginUse(f, use.Options{})
		u.Lines.Control(uart.Closed())
		u.Lines.Drive(line.RTS, line.RTS)
		if got, want := happened(f), "rts"; got != want {
			t.Errorf("the outputs were %q, want %q", got, want)
		}
	})
}

func TestOpenRaisesAfterTheCloseOfAnEarlierSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := bridgetest.NewFixture(t, pinnedWith(profile.Rule{Busy: profile.BusyShare}), bridgetest.Pinned)
		defer f.Close()
		first := beginUse(f, use.Options{})
		f.Port(bridgetest.Pinned.Path).DelayModem(time.Millisecond)
		first.Lines.Control(uart.Closed())
		second := beginUse(f, use.Options{})
		<-time.After(time.Second)
		second.Lines.Control(uart.Closed())
		second.Lines.Control(uart.Opened())
		if got, want := happened(f), "none, dtr+rts, none, dtr+rts"; got != want {
			t.Errorf("the outputs were %q, want %q", got, want)
		}
	})
}

// Settings made while a device is unplugged must be accepted, and applied when it returns. This happens when a
// board re-enumerates after a 1200 baud touch.
func TestDeviceThatIsAwayRefusesNoSetting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := bridgetest.NewFixture(t, pinnedWith(profile.Rule{}), bridgetest.Pinned)
		defer f.Close()
		var events []uart.EventKind
		u := beginUse(f, use.Options{OnEvent: func(e use.Event) {
			if e.Kind != uart.ModemReported {
				events = append(events, e.Kind)
			}
		}})
		synctest.Wait()

		f.Unplug()
		synctest.Wait()
		settings := line.Settings{Baud: 57600, DataBits: 8}
		if err := u.Lines.Do(t.Context(), uart.Break(time.Second)); !errors.Is(err, session.CodeGone) {
			t.Errorf("timed break while unplugged = %v, want CodeGone", err)
		}
		for _, c := range []session.Control{uart.Opened(), uart.SetLine(settings), uart.Drive(line.ModemOutputs, line.RTS), uart.BeginBreak()} {
			if err := u.Lines.Do(t.Context(), c); err != nil {
				t.Errorf("Do(%+v) while unplugged = %v, want nil", c, err)
			}
		}

		f.Plug(bridgetest.Pinned)
		<-time.After(5 * time.Second)
		if got, want := happened(f), "rts, break on"; got != want || f.Port(bridgetest.Pinned.Path).Line() != settings {
			t.Errorf("after the replug: outputs %q and line %v, want %q and %v", got, f.Port(bridgetest.Pinned.Path).Line(), want, settings)
		}
		if want := []uart.EventKind{uart.Answered, uart.Away, uart.Refused, uart.Back}; !slices.Equal(events, want) || u.Lines.Status().Problem != nil {
			t.Errorf("events = %v with problem %v, want %v and none", events, u.Lines.Status().Problem, want)
		}
	})
}

func TestPendingControlsReachRestartedOwner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := bridgetest.NewFixture(t, pinnedWith(profile.Rule{}), bridgetest.Pinned)
		defer f.Close()
		u := beginUse(f, use.Options{})
		u.Lines.Control(uart.BeginBreak())
		synctest.Wait()

		f.Set(func() { f.Down = true })
		f.Cut()
		lost := u.Lines.Begin(t.Context(), uart.Drive(line.ModemOutputs, line.RTS))
		once := u.Lines.Begin(t.Context(), uart.Drain())
		f.RestartOwner(pinnedWith(profile.Rule{}))
		f.Set(func() { f.Down = false })

		if err := lost.Wait(t.Context()); err != nil || happened(f) != "rts, break on" {
			t.Errorf("Wait = %v with outputs %q, want nil and %q", err, happened(f), "rts, break on")
		}
		if err := once.Wait(t.Context()); err == nil {
			t.Error("a drain succeeds, though its session is lost")
		}

		u.Lines.Drive(line.DTR, line.DTR)
		u.Finish(time.Second, nil)
		if got, want := happened(f), "rts, break on, dtr+rts, break off"; got != want {
			t.Errorf("the new owner did %q, want %q", got, want)
		}
	})
}

func TestDoHonoursContextWhenQueueIsFull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := bridgetest.NewFixture(t, pinnedWith(profile.Rule{}), bridgetest.Pinned)
		defer f.Close()
		f.Set(func() { f.Down = true })
		u := beginUse(f, use.Options{})
		for range session.MaxControls + 1 {
			ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
			if err := u.Lines.Do(ctx, uart.Drive(line.RTS, 0)); !errors.Is(err, context.DeadlineExceeded) {
				t.Fatal(err)
			}
			cancel()
		}
	})
}

func TestOutputsStayOffUntilTheOpen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		config := pinnedWith(profile.Rule{RTS: line.DriveOff})
		f := bridgetest.NewFixture(t, config, bridgetest.Pinned)
		defer f.Close()
		u := beginUse(f, use.Options{Unopened: true})
		synctest.Wait()

		for _, c := range []session.Control{uart.Drain(), uart.Opened(), uart.Closed()} {
			want := line.ModemLines(0)
			if c.AtOpen {
				want = line.DTR
			}
			if u.Lines.Control(c); c.AtOpen && u.Lines.Status().On&line.ModemOutputs != want {
				t.Errorf("lines right after the open = %v, want the outputs %v", u.Lines.Status().On, want)
			}
			synctest.Wait()
			if on, _ := f.Port(bridgetest.Pinned.Path).Modem(); on&line.ModemOutputs != want {
				t.Errorf("after %+v: lines = %v, want the outputs %v", c, on, want)
			}

			f.RestartOwner(config) // a driver raises DTR when the new owner opens the port
			<-time.After(5 * time.Second)
			if got := happened(f); (got == "none") != (want == 0) {
				t.Errorf("after %+v: the restarted owner set the outputs to %q, want %v", c, got, want)
			}
		}
	})
}
