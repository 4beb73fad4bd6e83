package use_test

import (
	"context"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
)

// startAccepted starts a Use of target, whose owner responds with accept.
func startAccepted(t *testing.T, target use.Target, options use.Options, accept session.Accept) *use.Use {
	f := bridgetest.NewFixture(t, publish.Config{})
	t.Cleanup(f.Close)
	f.Set(func() {
		f.Serve = func(conn net.Conn) {
			if _, err := f.ImpostorWith(conn, accept); err != nil {
				t.Errorf("accept the session: %v", err)
			}
		}
	})

	target.Owner = bridgetest.Owner
	target.Device = "lab"
	options.Device = "lab"

	config := f.Uses(1, time.Minute)
	config.Resolve = func(context.Context, string) (use.Target, error) { return target, nil }
	u := use.New(&config, f.Logger("consumer"), new(countingSink), use.NewMemory(session.TakeNormal), options)
	u.Start(f.Ctx, &f.Running, func(error) {})
	synctest.Wait()
	return u
}

// The consumer applies the owner's max_stale.
func TestStaleLimit(t *testing.T) {
	for millis, want := range map[uint64]time.Duration{0: 0, 2400: 2400 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			u := startAccepted(t, use.Target{}, use.Options{}, session.Accept{StaleMillis: millis})
			if got, isKnown := u.StaleLimit(); got != want || !isKnown {
				t.Errorf("the limit is %v (known: %v), want %v", got, isKnown, want)
			}
		})
	}
}

// The port's driver has ignored the rule's parity. Only a program that can choose parity has overridden the rule.
func TestRecommendedLineKeepsTheParityOfTheRule(t *testing.T) {
	target := use.Target{RuleLine: line.Settings{Baud: 9600, DataBits: 8, Parity: line.ParityEven}}
	for isPTY, want := range map[bool]string{true: "line: 19200e81", false: "line: 19200n81"} {
		synctest.Test(t, func(t *testing.T) {
			record := new(use.ModbusRecord)
			u := startAccepted(t, target, use.Options{Frameless: isPTY, ModbusRecord: record}, session.Accept{Line: "19200n81"})

			for range 3 {
				if err := u.Send(request(3, 1)); err != nil {
					t.Fatalf("send a Modbus request: %v", err)
				}
			}

			if advice := record.Notes().Current().Next; !strings.Contains(advice, want) {
				t.Errorf("on a PTY: %v; the advice is %q, want %q in it", isPTY, advice, want)
			}
		})
	}
}

// An inflated round trip can hide an outage that only delays the open. A caller's queue must age during it anyway.
func TestQueueAgesDuringTheOpen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const delay = 4 * time.Second
		f := bridgetest.NewFixture(t, publish.Config{})
		t.Cleanup(f.Close)
		f.Set(func() {
			f.Serve = func(conn net.Conn) {
				time.Sleep(delay)
				_, _ = f.ImpostorWith(conn, session.Accept{}) // an error shows as a use without a session
			}
		})

		config := f.Uses(1, time.Minute)
		config.Resolve = func(context.Context, string) (use.Target, error) {
			return use.Target{Owner: bridgetest.Owner, Device: "lab", RoundTrip: 3 * time.Second}, nil
		}
		u := use.New(&config, f.Logger("consumer"), new(countingSink), use.NewMemory(session.TakeNormal), use.Options{Device: "lab"})
		u.Start(f.Ctx, &f.Running, func(error) {})
		time.Sleep(delay + time.Second)

		for waited, want := range map[time.Duration]time.Duration{time.Second: 0, 3 * time.Second: 2 * time.Second, time.Hour: delay} {
			if got, _ := u.Stamp(waited).AgeRange(); got != want || !u.HadSession() {
				t.Errorf("bytes that have waited for %v are %v old, want %v", waited, got, want)
			}
		}
	})
}
