// Package tty has what a PTY and a virtual USB stick have in common as attachments: the link, the line
// settings that applications have set, and the files that a store keeps for the next process.
//
// The store has two files for each terminal: the PTY's master or the stick's socket, and the memory
// with its record.
//
//	Take ─ no files, or Abandon ─▶ Keep ──┐         ┌─▶ Leave: the next process goes on
//	  └──────────────────────────▶ Adopt ─┴─ uses ──┴─▶ Drop: closing the terminal hangs up
//
// The package starts no goroutine of its own.
package tty

import (
	"cmp"
	"context"
	"os"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/attach/internal/local"
	"github.com/serialspan/serialspan/bridge/attach/internal/record"
	"github.com/serialspan/serialspan/bridge/internal/pty"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/use"
)

// firstLookupTimeout is how long a new terminal waits for the line of the device's rule.
const firstLookupTimeout = 100 * time.Millisecond

// Terminal is the state of a terminal attachment that outlives each PTY or stick. It is safe for
// concurrent use. Its exported fields do not change.
type Terminal struct {
	Attachment *local.Attachment
	// Link is the attachment's path, with the rights of its requester.
	Link func() pty.Link
	// NoteLink remembers a link, so that the next process can remove it after a kill.
	NoteLink func(l pty.Link, target string)
	// Store is nil if terminals do not survive a restart.
	Store Store

	mu sync.Mutex // also held while a record is written, so that an older one cannot replace a newer one
	// wanted are the line settings that an application has set; zero: the terminal is untouched.
	// They outlive a hang-up.
	wanted    line.Settings
	use       *use.Use       // nil: no application
	memory    *os.File       // of the record; nil: the terminal is not in the store
	storeErr  error          // why it is not
	initial   line.Settings  // for the record
	previous  *record.Record // from the previous process, until the first use takes it
	continued bool           // the next use is for an application that had the terminal open in the previous process
}

// Wanted returns the line settings that an application has set; zero: the terminal is untouched.
func (t *Terminal) Wanted() line.Settings {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.wanted
}

// SetWanted keeps the settings of an application for later sessions and the next process.
func (t *Terminal) SetWanted(s line.Settings) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.wanted != s {
		t.wanted = s
		t.saveLocked()
	}
}

// SetInitial notes that the untouched terminal shows other settings.
func (t *Terminal) SetInitial(s line.Settings) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.initial = s
	t.saveLocked()
}

// SessionLine returns the line settings for the next session; zero: those of the rule.
func (t *Terminal) SessionLine() line.Settings { return cmp.Or(t.Wanted(), t.Attachment.Spec.Line) }

// FirstLine returns the line settings of a new terminal; zero: none are known.
func (t *Terminal) FirstLine(ctx context.Context) line.Settings {
	if s := t.SessionLine(); !s.IsZero() {
		return s
	}
	devices := t.Attachment.Devices
	device := t.Attachment.Spec.Device
	timeout := firstLookupTimeout
	if devices.Agent != nil && devices.RuleLine(device).IsZero() {
		timeout = local.LookupTimeout // the agent asks no other node, but its machine may be busy
	}
	_, _ = devices.Lookup(ctx, device, timeout) // if it fails, the line that was noted last counts
	return devices.RuleLine(device)
}

// Use returns the present use; nil: there is none.
func (t *Terminal) Use() *use.Use {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.use
}

// StartUse is that of the Attachment. It adds the line settings, keeps the record up to date, and
// makes the first use go on with that of the previous process.
func (t *Terminal) StartUse(ctx context.Context, workers *sync.WaitGroup, spec local.UseSpec) *use.Use {
	o := spec.Options
	o.Line = t.SessionLine().String()
	o.OnChange = t.save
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
		Sink: spec.Sink, Options: o, UnreadSince: spec.UnreadSince,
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

// continueUse makes a use go on with that in the record, which may be nil.
func (t *Terminal) continueUse(u *use.Use, r *record.Record) {
	switch {
	case r == nil || !r.InUse:
	case r.Left != nil && r.Left.Use == nil:
	case r.Left == nil:
		u.Replace(r.Session)
	default:
		if err := u.Resume(r.Left.Use); err != nil {
			t.Attachment.Count(use.Totals{Gaps: 1})
			t.Attachment.Log.Warn("cannot resume the previous process's session; bytes in flight were lost in both directions", "session", r.Session, "unknown", true, "err", err)
			u.Replace(r.Session)
		}
	}
}
