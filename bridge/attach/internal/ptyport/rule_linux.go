package ptyport

import (
	"cmp"
	"context"
	"time"

	"github.com/serialspan/serialspan/bridge/attach/internal/local"
	"github.com/serialspan/serialspan/bridge/internal/backoff"
	"github.com/serialspan/serialspan/bridge/internal/kernel/pty"
	"github.com/serialspan/serialspan/bridge/line"
)

const (
	// firstLookupPause is the shortest pause between two lookups of the device's rule. The pause grows
	// to maxLookupPause while the registry keeps changing, and to maxPollPause if the registry does not
	// signal changes.
	firstLookupPause = 20 * time.Millisecond
	maxLookupPause   = 500 * time.Millisecond
	maxPollPause     = 2 * time.Second
	// touchedPollPause is the polling interval for a touched PTY, if the registry does not signal
	// changes. It can be long, because the rule affects a touched PTY only after a restart.
	touchedPollPause = time.Minute
)

// followsRule reports whether the PTY shows the line settings of the device's rule while it is untouched.
func (p *Port) followsRule() bool { return p.attachment.Spec.Line.IsZero() }

// untouchedLine returns the line settings that an untouched PTY shows, or zero if none are known.
func (p *Port) untouchedLine() line.Settings {
	a := p.attachment
	return cmp.Or(a.Spec.Line, a.Devices.RuleLine(a.Spec.Device))
}

// followRule keeps the remembered line settings and the PTY up to date with the device's rule, until ctx
// is done.
func (p *Port) followRule(ctx context.Context, master *pty.PTY) {
	a := p.attachment
	changes, stop := a.Devices.Watch()
	defer stop()

	pause := backoff.Backoff{First: firstLookupPause, Max: maxLookupPause}
	if changes == nil {
		pause.Max = maxPollPause
	}

	for ctx.Err() == nil {
		_, _ = a.Devices.Lookup(ctx, a.Spec.Device, local.LookupTimeout) // on failure, the remembered settings are kept
		master.Show(p.untouchedLine())
		pause.Wait(ctx, 0, nil)

		var poll <-chan time.Time
		if changes == nil {
			if p.Terminal.Wanted().IsZero() {
				continue
			}
			poll = time.After(touchedPollPause)
		}

		since := time.Now()
		select {
		case <-changes:
		case <-poll:
		case <-ctx.Done():
		}
		if time.Since(since) > pause.Max {
			pause.Reset()
		}
	}
}
