package deadline_test

import (
	"math"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/stream/deadline"
	"github.com/serialspan/serialspan/bridge/session"
)

const (
	ms = time.Millisecond
	s  = time.Second
)

// command returns a command whose budget is 2 s with a limit of 1 s.
func command(written time.Duration) deadline.Command {
	return deadline.Command{Date: session.Date{Allowance: s}, Written: written}
}

func wantLeft(t *testing.T, k *deadline.Check, now time.Duration, c deadline.Command, want time.Duration) {
	t.Helper()
	if got := k.Left(now, c); got != want {
		t.Errorf("at %v, the command from %v has %v left, want %v", now, c.Written, got, want)
	}
}

func TestOnlyBusyTimeAfterTheWriteIsExcused(t *testing.T) {
	k := &deadline.Check{Limit: s}
	wantLeft(t, k, 2*s, command(0), 0)
	wantLeft(t, k, 2*s+ms, command(0), -ms)

	k.Waited(10*s, 8*s)
	wantLeft(t, k, 18*s, command(5*s), -3*s)
	wantLeft(t, k, 18*s, command(9*s), s)
	wantLeft(t, k, 18*s, command(15*s), 2*s)
	wantLeft(t, k, 21*s, command(19*s), 0)
}

// A device that is busy for a moment now and then must not excuse a delay in the network.
func TestShortWaitsExcuseOnlyThemselves(t *testing.T) {
	k := &deadline.Check{Limit: s}
	for at := time.Duration(0); at < 1000*s; at += s {
		k.Waited(at, ms)
	}
	wantLeft(t, k, 1000*s, command(0), 2*s-999*s)
}

// A backlog that lasts for hours must not collect the short gaps between its waits.
func TestEndlessBacklog(t *testing.T) {
	const backlog, each, gap = 200 * s, 40 * ms, 20 * time.Microsecond
	k := &deadline.Check{Limit: s}
	for now := time.Duration(0); now < 3*time.Hour; now += each {
		if left := k.Left(now, command(max(0, now-backlog))); left < s {
			t.Fatalf("after %v, a command has %v left, want over 1s", now, left)
		}
		k.Waited(now, each-gap)
	}
}

func TestProgressOfATransferRestartsTheAge(t *testing.T) {
	k := &deadline.Check{Limit: s}
	k.Wrote(s, command(0))
	wantLeft(t, k, 3*s, command(0), -s)

	transfer := command(10 * s)
	transfer.IsTransfer = true
	k.Wrote(60*s, transfer)
	wantLeft(t, k, 62*s, command(11*s), 0)
	if !k.Clock(62*s).IsExcusing || k.Clock(63*s).IsExcusing {
		t.Error("want IsExcusing for exactly one budget after the progress")
	}
}

func TestNoTailWithoutItsHead(t *testing.T) {
	k := &deadline.Check{Limit: s}
	tail, headless := command(10*s), command(10*s)
	tail.Continues = true
	headless.IsHeadless = true

	wantLeft(t, k, 10*s, tail, 2*s)
	wantLeft(t, k, 10*s, headless, -1)
	if !k.Drop(3) || k.Drop(4) || k.Clock(0).Dropped != 7 {
		t.Errorf("two drops in a row: %+v, want one gap of 7 bytes", k.Clock(0))
	}
	wantLeft(t, k, 10*s, tail, -1)
	wantLeft(t, k, 10*s, command(10*s), 2*s)
}

func TestDatesWrapAround(t *testing.T) {
	now := (math.MaxUint32 + 501) * ms
	for millis, wantAge := range map[uint32]time.Duration{math.MaxUint32 - 499: s, 400: 100 * ms, 600: 0} {
		if got := now - deadline.CommandOf(session.Date{Millis: millis}, now).Written; got != wantAge {
			t.Errorf("the date %d has the age %v, want %v", millis, got, wantAge)
		}
	}
}
