package attach

import (
	"cmp"
	"context"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/backoff"
	"github.com/serialspan/serialspan/bridge/internal/pty"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/use"
)

const (
	// firstLookTimeout is how long a new PTY waits for the line of the device's rule.
	firstLookTimeout = 100 * time.Millisecond
	// lookTimeout bounds each later look at the rule.
	lookTimeout = 5 * time.Second
	// firstLookPause is the shortest pause between two looks. The pause grows to maxLookPause
	// while the registry changes all the time, and to maxPollPause without Config.Watch.
	firstLookPause = 20 * time.Millisecond
	maxLookPause   = 500 * time.Millisecond
	maxPollPause   = 2 * time.Second
	// touchedPollPause is the pause without Config.Watch for a touched PTY. The rule then matters
	// only after a restart.
	touchedPollPause = time.Minute
)

// followsRule reports whether the attachment is a PTY that shows the line of the device's rule
// while it is untouched.
func (t *attachment) followsRule() bool { return t.isPTY() && t.spec.Line.IsZero() }

func (t *attachment) wantedLine() line.Settings {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.wanted
}

// sessionLine returns the line settings for the PTY's next session; zero: those of the rule.
func (t *attachment) sessionLine() line.Settings { return cmp.Or(t.wantedLine(), t.spec.Line) }

// firstLine returns the line settings of a new PTY; zero: none are known.
func (t *attachment) firstLine(ctx context.Context) line.Settings {
	if s := t.sessionLine(); !s.IsZero() {
		return s
	}
	timeout := firstLookTimeout
	if t.attacher.config.Agent != nil && t.attacher.memory.line(t.spec.Device).IsZero() {
		timeout = lookTimeout // the agent asks no other node, but its machine may be busy
	}
	t.lookAtRule(ctx, timeout)
	return t.attacher.memory.line(t.spec.Device)
}

// show brings an untouched PTY up to date.
func (t *attachment) show(tty *pty.PTY) {
	tty.Show(cmp.Or(t.spec.Line, t.attacher.memory.line(t.spec.Device)))
}

// followRule keeps the memory and the PTY up to date with the device's rule, until ctx is done.
func (t *attachment) followRule(ctx context.Context, tty *pty.PTY) {
	var changes <-chan struct{}
	if t.attacher.config.Agent == nil {
		var stop func()
		changes, stop = t.attacher.config.Watch()
		defer stop()
	}
	pause := backoff.Backoff{First: firstLookPause, Most: maxLookPause}
	if changes == nil {
		pause.Most = maxPollPause
	}
	for ctx.Err() == nil {
		t.lookAtRule(ctx, lookTimeout)
		t.show(tty)
		pause.Wait(ctx, 0, nil)
		var poll <-chan time.Time
		if changes == nil {
			if t.wantedLine().IsZero() {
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
		if time.Since(since) > pause.Most {
			pause.Reset()
		}
	}
}

// lookAtRule updates the memory from the registry. The memory stays if the device is not found.
func (t *attachment) lookAtRule(ctx context.Context, timeout time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if target, err := t.attacher.find(ctx, t.spec.Device); err == nil {
		t.attacher.memory.noteRule(t.spec.Device, target)
	}
}

// find returns the line settings that the registry has for a device. It opens no stream.
func (a *Attacher) find(ctx context.Context, device string) (target use.Target, err error) {
	if a.config.Agent == nil {
		return a.config.Resolve(ctx, device)
	}
	query, err := a.config.Query(ctx, device)
	if err != nil {
		return use.Target{}, err
	}
	found, err := a.config.Agent.Resolve(ctx, query)
	target.Line, _ = line.Parse(found.Device.Line) // zero if it is empty
	target.RuleLine, _ = line.Parse(found.Device.RuleLine)
	return target, err
}

// setLine passes on the settings of an application, and keeps them for later sessions and the
// next process. It also passes on equal settings: another consumer may have changed the line.
func (r *ptyReader) setLine(s line.Settings) {
	if r.attachment.setWanted(s) {
		r.attachment.saveRecord()
	}
	r.use.SetLine(s)
}

// noteLastLine keeps settings that the reader has not seen before the PTY was closed.
func (r *ptyReader) noteLastLine() {
	if s := r.tty.LastAtClose().Line; s != r.eventLine {
		r.attachment.setWanted(s)
	}
}

func (t *attachment) setWanted(s line.Settings) (changed bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	changed, t.wanted = t.wanted != s, s
	return changed
}

// noteShown notes that the untouched PTY shows other settings now.
func (r *ptyReader) noteShown(s line.Settings) {
	r.eventLine = s
	r.attachment.stored.setInitial(s)
	r.attachment.saveRecord()
}
