package ptyport

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/serialspan/serialspan/bridge/attach/internal/record"
	"github.com/serialspan/serialspan/bridge/attach/internal/tty"
	"github.com/serialspan/serialspan/bridge/internal/incident"
	"github.com/serialspan/serialspan/bridge/internal/kernel/pty"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/use"
)

// open takes over the PTY of the previous process. If there is none, it creates a new PTY and puts it
// into the store. It returns the reader of the PTY.
func (p *Port) open(c pty.Config) (*reader, error) {
	if files := p.Terminal.TakeStoredFiles(); len(files) > 0 {
		r, err := p.adopt(c, files)
		if err == nil {
			return r, nil
		}
		p.Terminal.Abandon(err)
	}

	created := p.attachment.Clock.Now()
	master, err := pty.Open(c)
	if err != nil {
		return nil, err
	}
	p.Terminal.Keep(master, master.Last().Line)
	return newReader(p, master, created), nil
}

// masterAndMemory identifies which of the files is the terminal's master, and which is the memfd with
// the record. A store may return them in any order.
func masterAndMemory(files []*os.File) (master, memory *os.File, err error) {
	for _, f := range files {
		switch is := pty.IsMaster(f); {
		case is && master == nil:
			master = f
		case !is && memory == nil:
			memory = f
		default:
			_ = f.Close()
		}
	}

	if master == nil || memory == nil {
		for _, f := range []*os.File{master, memory} {
			if f != nil {
				_ = f.Close()
			}
		}
		return nil, nil, fmt.Errorf("take over terminal: %d files, want a terminal's master and a record", len(files))
	}
	return master, memory, nil
}

// adopt takes over the terminal of the previous process. It closes the files if it fails.
func (p *Port) adopt(c pty.Config, files []*os.File) (*reader, error) {
	master, memory, err := masterAndMemory(files)
	if err != nil {
		return nil, err
	}

	r, readErr := record.Read(memory)
	if r.Untouched {
		r.Wanted = line.Settings{}
	}
	known := cmp.Or(r.Wanted, r.Initial) // the terminal's settings, as last recorded by the previous process
	c.Line = cmp.Or(known, c.Line).WithFrameOf(p.attachment.Spec.Line)

	var state *pty.State
	var backlog []record.Input
	if r.Left != nil {
		backlog, _ = r.Left.TakeBacklog() // on failure, the record counts the bytes as lost
		state = &r.Left.Terminal

		// A program has the terminal open, but neither a Use nor the backlog is left for it. So report its open again.
		hasNoUse := r.Left.Use == nil || r.Left.Closing
		if hasNoUse && len(backlog) == 0 {
			state.Opened = false
		}
	}
	r.InUse = r.InUse || readErr != nil // if the record is unreadable, assume that the terminal was in use

	adopted, err := pty.Adopt(c, master, state)
	if err != nil {
		_ = memory.Close()
		return nil, err
	}

	// A killed process may not have recorded the latest settings. Treat the current settings as a
	// program's only if a program had the terminal open. Otherwise the kernel still holds the report of
	// any change, and Read will return it.
	now := adopted.Last().Line
	wasKilledInUse := r.Left == nil && r.InUse
	missed := wasKilledInUse && (known.IsZero() || now != c.Line)
	if missed || !r.Wanted.IsZero() {
		r.Wanted = now
		r.Untouched = false
	}
	if r.Wanted.IsZero() || r.Initial.IsZero() {
		r.Initial = now
	}

	// A long wait ends when its program closes the PTY. A later program gets a new hold time.
	r.IsInLongWait = r.IsInLongWait && (r.Left != nil || isOpen(adopted))
	p.Terminal.Adopt(tty.Adopted{Memory: memory, Record: r, ReadErr: readErr, IsContinued: r.InUse && !missed && isOpen(adopted)})

	// The next Use reports the lost session. Without a program or unread bytes, there may be none for a long time.
	if wasKilledInUse && !isOpen(adopted) && adopted.IsDrained() {
		p.attachment.Count(use.Totals{Gaps: 1})
		p.attachment.Report(incident.Lost(incident.ToDevice, 0, "the agent crashed, and the port has been closed"))
	}

	reader := newReader(p, adopted, p.Terminal.UnreadStamp(r))
	reader.backlog.restore(backlog, p.attachment.Clock)
	return reader, nil
}

// resume continues the Use that the previous process suspended, if there is one.
func (r *reader) resume(ctx context.Context) {
	from := r.port.Terminal.Suspended()
	if from == nil {
		return
	}
	r.linesOff = from.LinesOff
	r.closing = from.Closing
	r.begin(ctx, 0)
	r.lastWrite = r.port.attachment.Clock.Inherit(r.use.Link().Age()) // no bytes are older than their session
	if r.closing {
		r.startFinishing(ctx)
	}
}

// suspendOrClose saves the terminal's state for the next process, if this process is shutting down and
// the terminal is in the store. Otherwise it closes the terminal, which hangs up the program. All reads
// and writes of the terminal must have ended.
func (r *reader) suspendOrClose(ctx context.Context) {
	t := r.port.Terminal
	if !t.IsKept() || !errors.Is(context.Cause(ctx), use.ErrShutdown) {
		t.Drop()
		_ = r.master.Close()
		t.Attachment.CountUnsent(int(r.unsent.Load()) + r.backlog.size)
		if s := r.master.LastAtClose().Line; s != r.eventLine { // the program changed the settings after the reader's last event
			t.SetWanted(s)
		}
		return
	}

	isUnused := pty.IsUnused(r.master)
	state, err := r.master.Suspend()
	if err != nil { // the Use has just ended, and has closed the terminal
		t.Drop()
		return
	}

	stoppedAt := record.MomentOf(r.source.Unread()) - record.Moment(time.Since(r.stoppedAt))
	final := record.Final{Terminal: state, StoppedAt: &stoppedAt, UnreadDate: record.DateOf(r.unread)}
	final.SetBacklog(r.backlog.save())
	if r.use != nil {
		final.LinesOff = r.linesOff
		final.Closing = r.closing
	}
	t.Leave(final, r.use)

	// This must follow Leave: a keeper that stops at the same time disconnects first, and then reads the record.
	if isUnused && r.use == nil && final.IsIdle() {
		t.NoteIdle()
	}
}

// RemoveIdleLink implements attach.RemoveIdleLink.
func RemoveIdleLink(files []*os.File) error {
	at := slices.IndexFunc(files, pty.IsMaster)
	if at < 0 || len(files) != 2 {
		return nil
	}
	master, memory := files[at], files[1-at]

	r, _ := record.Read(memory) // if the record is unreadable, r.Left is nil
	if r.Left == nil || !r.Left.IsIdle() || !pty.IsUnused(master) {
		return nil
	}
	return pty.Link{Path: r.Link}.RemoveFor(master)
}

// Release closes a stored PTY whose attachment no longer exists, and removes its link. See attach.Config
// for the meaning of devpts.
func Release(files []*os.File, devpts func(link string) string) (path string, err error) {
	master, memory, err := masterAndMemory(files)
	if err != nil {
		return "", err
	}
	r, _ := record.Read(memory) // if the record is unreadable, r.Link is empty
	return r.Link, errors.Join(pty.Release(master, pty.Link{Path: r.Link, Devpts: devpts(r.Link)}), memory.Close())
}
