package lifecycle_test

import (
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/use/internal/lifecycle"
)

func withLongHold(r lifecycle.ExitRule) lifecycle.ExitRule {
	r.Wait = 15 * time.Second
	r.Hold = 10 * time.Minute
	return r
}

func TestExitRule(t *testing.T) {
	const s, short, long = time.Second, 15 * time.Second, 10 * time.Minute
	for name, test := range map[string]struct {
		rule       lifecycle.ExitRule
		age        time.Duration
		tryUntil   time.Duration
		hasExpired bool
	}{
		"a command in time":           {lifecycle.ExitRule{}, 14 * s, short, false},
		"a late command":              {lifecycle.ExitRule{Present: time.Hour}, 15 * s, short, true},
		"a listener":                  {lifecycle.ExitRule{ReadFor: 86 * s}, 100 * s, long, false},
		"a listener that came late":   {lifecycle.ExitRule{ReadFor: 85 * s}, 100 * s, short, true},
		"a listener beyond the hold":  {lifecycle.ExitRule{ReadFor: long}, long, long, true},
		"a printer that stayed on":    {lifecycle.ExitRule{IsPrinter: true, Present: 101 * s}, 100 * s, long, false},
		"a printer that was off":      {lifecycle.ExitRule{IsPrinter: true, Present: 99 * s}, 100 * s, long, true},
		"a printer that came in time": {lifecycle.ExitRule{IsPrinter: true, Present: s}, 14 * s, long, false},
		"a printer beyond the hold":   {lifecycle.ExitRule{IsPrinter: true, Present: time.Hour}, long, long, true},
		"a printer that is off":       {lifecycle.ExitRule{IsPrinter: true, IsUnplugged: true}, 10 * s, short, false},
		"a printer with an old owner": {lifecycle.ExitRule{IsPrinter: true}, 100 * s, long, true},
		"a printer with a listener":   {lifecycle.ExitRule{IsPrinter: true, Present: s, ReadFor: 99 * s}, 100 * s, long, true},
	} {
		rule := withLongHold(test.rule)
		if until, hasExpired := rule.TryUntil(test.age), rule.HasExpired(test.age); until != test.tryUntil || hasExpired != test.hasExpired {
			t.Errorf("%s: tried until %v and expired: %v, want %v and %v", name, until, hasExpired, test.tryUntil, test.hasExpired)
		}
	}
}

func TestExitRuleForQueuedPrograms(t *testing.T) {
	const s, hour = time.Second, time.Hour
	printer := func(present time.Duration) lifecycle.ExitRule {
		return lifecycle.ExitRule{IsPrinter: true, Present: present}
	}
	for name, test := range map[string]struct {
		rule       lifecycle.ExitRule
		queued     lifecycle.Queued
		hasExpired bool
	}{
		"behind a long job":                   {lifecycle.ExitRule{}, lifecycle.Queued{AtLeast: hour, AtMost: hour}, false},
		"in an outage":                        {lifecycle.ExitRule{}, lifecycle.Queued{AtLeast: 40 * s, AtMost: 40 * s, Outage: 39 * s}, true},
		"with a listener":                     {lifecycle.ExitRule{ReadFor: 39 * s}, lifecycle.Queued{AtLeast: 40 * s, AtMost: 40 * s, Outage: 39 * s}, false},
		"a printer stayed on":                 {printer(hour), lifecycle.Queued{AtLeast: 40 * s, AtMost: 40 * s, Outage: 39 * s}, false},
		"a printer's long job":                {printer(2 * hour), lifecycle.Queued{AtLeast: hour, AtMost: hour}, false},
		"a printer was connected for the job": {printer(hour - s), lifecycle.Queued{AtLeast: hour, AtMost: hour}, false},
		"the time of the write is uncertain":  {printer(60 * s), lifecycle.Queued{AtLeast: 10 * s, AtMost: hour}, false},
		"a printer restarted in the outage":   {printer(35 * s), lifecycle.Queued{AtLeast: 40 * s, AtMost: 40 * s, Outage: 39 * s}, true},
		"a printer was off during a long job": {printer(s), lifecycle.Queued{AtLeast: hour, AtMost: hour}, true},
		"a printer's outage beyond the hold":  {printer(2 * hour), lifecycle.Queued{AtLeast: hour, AtMost: hour, Outage: hour}, true},
		"a printer's state is unknown":        {printer(0), lifecycle.Queued{AtLeast: 40 * s, AtMost: 40 * s, Outage: 39 * s}, true},
	} {
		if got := withLongHold(test.rule).HasQueuedExpired(test.queued); got != test.hasExpired {
			t.Errorf("%s: expired: %v, want %v", name, got, test.hasExpired)
		}
	}
}

// A listener is hung up for a lost command. A program that reads a printer does not wait for another program's job.
func TestPrinterHasNoReplyReader(t *testing.T) {
	for _, isPrinter := range []bool{false, true} {
		rule := withLongHold(lifecycle.ExitRule{IsPrinter: isPrinter, ReadFor: 99 * time.Second})
		if got := rule.HasReplyReader(100 * time.Second); got == isPrinter {
			t.Errorf("printer: %v, listener: %v; want a listener only at other devices", isPrinter, got)
		}
	}
}
