// Package deadline decides on the owner whether a command or a signal may still reach the driver. It is the one place that
// enforces max_stale for a consumer that dates its commands; package session has the rule and the wire format.
//
// A command's age counts from its date, or from the last progress of a transfer if that is later. Time in which the
// device was busy does not count. For example, with a budget of 2 s:
//
//	0 s   the program writes the command
//	1 s   it arrives, and waits behind earlier bytes
//	9 s   the driver has room again; the command's age is 1 s, so it is written
//
// Writes that are at most 20 ms apart form one command, for up to 250 ms, and count as a transfer from 1 KiB. On a shared device, a
// write of over 1 KiB is sent in one piece, so it must cross the link within the budget. Until a session has measured a round trip,
// it cannot tell an outage from a slow link, so the budget is the limit plus 1 s. If the link is already congested at the open, its
// delay counts as the shortest round trip.
//
// The package is a pure state machine. All times are readings of the owner's clock, which includes suspends.
package deadline

import (
	"math"
	"slices"
	"time"

	"github.com/serialspan/serialspan/bridge/session"
)

// maxWaits is how many waits a Check tells apart.
const maxWaits = 64

// Command is a DATA frame's session.Date, with its time converted.
type Command struct {
	session.Date
	Written time.Duration
}

// CommandOf returns the Command of a frame that has just arrived.
func CommandOf(d session.Date, now time.Duration) Command {
	age := time.Duration(int32(millis(now)-d.Millis)) * time.Millisecond // correct even if the clock has wrapped around
	return Command{Date: d, Written: now - max(age, 0)}
}

// SignalOf is like CommandOf, for a signal.
func SignalOf(d session.SignalDate, now time.Duration) Command {
	if d.IsAge {
		return Command{Date: d.Date, Written: now - time.Duration(d.Millis)*time.Millisecond}
	}
	return CommandOf(d.Date, now)
}

// IsDated is false for the zero Command, which stands for bytes without a date.
func (c Command) IsDated() bool { return c.Allowance > 0 }

func millis(d time.Duration) uint32 { return uint32(d.Milliseconds()) }

// wait is a period in which the device was busy.
type wait struct{ from, until time.Duration }

// Check holds the state of one session. The zero value has no limit. It is not safe for concurrent use.
type Check struct {
	// Limit is max_stale. With 0, every command is in time.
	Limit time.Duration
	// IsApplying means that the device is busy with a control, whose wait is not recorded yet.
	IsApplying bool

	waits       []wait // oldest first; they do not overlap
	hasProgress bool
	progressAt  time.Duration // when the driver last accepted bytes of a transfer

	last       Command // the command that was checked last
	isDropping bool    // bytes of that command were dropped
	dropped    uint32
}

// Left returns how much longer c may wait for the driver. If the result is negative, the caller must drop its
// bytes, and call Drop.
func (k *Check) Left(now time.Duration, c Command) time.Duration {
	k.last = c
	k.forget(min(k.start(c), now-k.budget()))

	isTail := c.IsHeadless || (c.Continues && k.isDropping)
	switch {
	case k.Limit == 0:
		return math.MaxInt64
	case isTail:
		return -1
	}
	return k.budget() - k.age(now, c)
}

// IsExpired reports whether a signal with the date of c is too old.
func (k *Check) IsExpired(now time.Duration, c Command) bool {
	return k.Limit > 0 && c.IsDated() && k.age(now, c) > k.Limit+c.Allowance
}

// Wrote records that the driver has accepted bytes of c.
func (k *Check) Wrote(now time.Duration, c Command) {
	k.isDropping = false
	if c.IsTransfer {
		k.hasProgress = true
		k.progressAt = now
	}
}

// Drop records that n bytes were dropped. It reports whether they begin a gap, rather than extend one.
func (k *Check) Drop(n int) (isNewGap bool) {
	isNewGap = !k.isDropping
	k.isDropping = true
	k.dropped += uint32(n)
	return isNewGap
}

// Waited records that the device was busy from the time from, for the duration lasted.
func (k *Check) Waited(from, lasted time.Duration) {
	if lasted <= 0 {
		return
	}
	k.waits = append(k.waits, wait{from, from + lasted})
	if len(k.waits) <= maxWaits {
		return
	}

	// Join the two closest waits by moving the later one back. That can only increase an age.
	gapBefore := func(i int) time.Duration { return k.waits[i].from - k.waits[i-1].until }
	closest := 1
	for i := 2; i < len(k.waits); i++ {
		if gapBefore(i) < gapBefore(closest) {
			closest = i
		}
	}
	k.waits[closest-1].until += k.waits[closest].until - k.waits[closest].from
	k.waits = slices.Delete(k.waits, closest, closest+1)
}

// Clock returns the reading for an ACCEPT or a CLOCK frame.
func (k *Check) Clock(now time.Duration) session.OwnerClock {
	recently := now - k.budget()
	hasRecentProgress := k.hasProgress && k.progressAt >= recently
	clock := session.OwnerClock{
		Millis: millis(now), LimitMillis: millis(k.Limit), Dropped: k.dropped,
		IsExcusing: k.IsApplying || hasRecentProgress || k.busySince(recently) > session.BurstPause,
	}

	if age := k.age(now, k.last); k.last.IsDated() && now-k.last.Written-age > session.BurstPause {
		clock.ExcusedMillis = 1 + uint32(min(age.Milliseconds(), math.MaxInt32))
	}
	return clock
}

// budget returns the greatest age at which the last command may reach the driver.
func (k *Check) budget() time.Duration { return k.Limit + max(k.last.Allowance, session.MinAllowance) }

func (k *Check) start(c Command) time.Duration {
	if k.hasProgress {
		return max(c.Written, k.progressAt)
	}
	return c.Written
}

func (k *Check) age(now time.Duration, c Command) time.Duration {
	start := k.start(c)
	return max(0, now-start-k.busySince(start))
}

func (k *Check) busySince(t time.Duration) (total time.Duration) {
	for _, w := range slices.Backward(k.waits) {
		if w.until <= t {
			break
		}
		total += w.until - max(w.from, t)
	}
	return total
}

// forget removes the waits that ended before t.
func (k *Check) forget(t time.Duration) {
	k.waits = slices.DeleteFunc(k.waits, func(w wait) bool { return w.until < t })
}
