// Package tty contains the code that PTY and virtual USB stick attachments share. It manages the link,
// the line settings that programs have set, and the files that a store keeps for the next process.
//
// The store holds two files for each terminal: the PTY's master or the stick's socket, and a memfd with
// the terminal's record. The methods of a Terminal are called in this order:
//
//	TakeStoredFiles ─ no files, or Abandon ─▶ Keep ──┐         ┌─▶ Leave: the next process continues
//	  └─────────────────────────────────────▶ Adopt ─┴─ Uses ──┴─▶ Drop: closing the terminal hangs up
//
// Only ReadingContext starts a goroutine, which ends with the current Use.
package tty

import (
	"cmp"
	"context"
	"errors"
	"os"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/attach/internal/local"
	"github.com/serialspan/serialspan/bridge/attach/internal/record"
	"github.com/serialspan/serialspan/bridge/internal/kernel/pty"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/use"
)

// firstLookupTimeout is how long a new terminal waits for the line settings of the device's rule.
const firstLookupTimeout = 100 * time.Millisecond

// Terminal holds the state of a terminal attachment that must outlive an individual PTY or stick. It is
// safe for concurrent use. Its exported fields do not change.
type Terminal struct {
	Attachment *local.Attachment
	// Link returns the attachment's link, with the permissions of the user who requested it.
	Link func() pty.Link
	// NoteLink remembers a link, so that the next process can remove it after a kill.
	NoteLink func(l pty.Link, target string)
	// NoteIdle is called after Leave, if the terminal was closed and empty.
	NoteIdle func()
	// Store is nil if terminals do not survive a restart.
	Store Store

	mu sync.Mutex // also held while a record is written, so that an older one cannot replace a newer one
	// wanted holds the line settings that a program has set, or zero while the terminal is untouched.
	// They are kept across a hang-up.
	wanted    line.Settings
	use       *use.Use       // the current Use; nil while no program has the terminal open
	memory    *os.File       // the memfd with the record; nil if the terminal is not in the store
	storeErr  error          // why the terminal could not be put into the store
	initial   line.Settings  // the settings of the untouched terminal, which are saved in the record
	previous  *record.Record // the previous process's record, until the first Use consumes it
	continued bool           // the next Use is for a program that already had the terminal open in the previous process
}

// Wanted returns the line settings that a program has set, or zero if the terminal is untouched.
func (t *Terminal) Wanted() line.Settings {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.wanted
}

// SetWanted saves a program's line settings for later sessions and for the next process.
func (t *Terminal) SetWanted(s line.Settings) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.wanted != s {
		t.wanted = s
		t.saveLocked()
	}
}

// SetInitial records that the untouched terminal now shows the settings s.
func (t *Terminal) SetInitial(s line.Settings) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.initial = s
	t.saveLocked()
}

// SessionLine returns the line settings for the next session. Zero means the settings of the device's rule.
func (t *Terminal) SessionLine() line.Settings { return cmp.Or(t.Wanted(), t.Attachment.Spec.Line) }

// FirstLine returns the initial line settings for a new terminal, or zero if none are known.
func (t *Terminal) FirstLine(ctx context.Context) line.Settings {
	if s := t.SessionLine(); !s.IsZero() {
		return s
	}
	devices := t.Attachment.Devices
	device := t.Attachment.Spec.Device
	timeout := firstLookupTimeout
	if devices.Agent != nil && devices.RuleLine(device).IsZero() {
		timeout = local.LookupTimeout // the agent responds without asking another host, but this host may be busy
	}
	_, _ = devices.Lookup(ctx, device, timeout) // on failure, the last recorded settings are used
	return devices.RuleLine(device)
}

// Use returns the current Use, or nil if there is none.
func (t *Terminal) Use() *use.Use {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.use
}

// ReadingContext returns the context for reading the terminal. With max_stale, it outlasts ctx until the current Use
// has ended, because a clean stop first sends the rest of the current command. The caller must call stop.
func (t *Terminal) ReadingContext(ctx context.Context) (reading context.Context, stop func()) {
	reading, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	forget := context.AfterFunc(ctx, func() {
		if u := t.Use(); u != nil && errors.Is(context.Cause(ctx), use.ErrShutdown) && t.Attachment.StaleLimit() > 0 {
			u.Wait()
		}
		cancel(context.Cause(ctx))
	})

	return reading, func() {
		forget()
		cancel(nil)
	}
}

// StartUse wraps Attachment.StartUse. It adds the line settings to the options, and keeps the record up
// to date. The first Use after a restart continues the Use of the previous process.
func (t *Terminal) StartUse(ctx context.Context, workers *sync.WaitGroup, spec local.UseSpec) *use.Use {
	o := spec.Options
	o.Line = t.SessionLine().String()
	o.OnChange = t.save
	o.IsKept = t.IsKept

	t.mu.Lock()
	previous := t.previous
	o.SetsLine = !t.continued
	o.SurvivesRestart = t.memory != nil
	o.StartsInLongWait = previous != nil && previous.IsInLongWait
	t.previous = nil
	t.continued = false
	t.mu.Unlock()

	var started *use.Use
	return t.Attachment.StartUse(ctx, workers, local.UseSpec{
		Sink: spec.Sink, Options: o, Queued: spec.Queued,
		Prepare: func(u *use.Use) {
			started = u
			t.continueUse(u, previous)
			if spec.Prepare != nil {
				spec.Prepare(u)
			}
			t.setUse(u)
			t.save()
		},
		Ended: func(err error) {
			t.setUse(nil)
			if !started.IsSuspended() {
				t.save()
			}
			spec.Ended(err)
		},
	})
}

func (t *Terminal) setUse(u *use.Use) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.use = u
}

// continueUse makes u resume or replace the session in the previous process's record, if a program was
// using the terminal. r may be nil.
func (t *Terminal) continueUse(u *use.Use, r *record.Record) {
	switch {
	case r == nil || !r.InUse:
	case r.Left != nil && r.Left.Use == nil:
	case r.Left == nil:
		u.Replace(r.Session)
	default:
		if err := u.Resume(r.Left.Use); err != nil {
			t.Attachment.Count(use.Totals{Gaps: 1})
			t.Attachment.Log.Warn("cannot resume the previous process's session; bytes in flight were lost in both directions",
				"session", r.Session, "unknown", true, "err", err)
			u.Replace(r.Session)
		}
	}
}
