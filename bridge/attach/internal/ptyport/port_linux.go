// Package ptyport implements the attachment that programs open as a PTY. A session begins with the first
// open and ends with the last close.
//
// # Line settings
//
// A PTY is untouched until a program calls tcsetattr on it, even with unchanged values. An untouched PTY
// shows the attachment's line settings, or else those of the device's rule, and a session begins with
// the same settings. Once the PTY is touched, every open uses the PTY's own settings. They also carry
// over to the PTY that replaces it after a hang-up.
//
// On a shared device, each tcsetattr sets the line. So does each open, if the PTY is touched or the
// attachment has its own line settings.
//
// # Goroutines
//
// Port.Run reads the PTY. A second goroutine tracks changes to the device's rule. A third watches for
// the next program while the bytes of the previous one are being delivered. A fourth may wait for that delivery,
// so that Port.Run can keep reading into a backlog.
package ptyport

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"

	"github.com/serialspan/serialspan/bridge/attach/internal/local"
	"github.com/serialspan/serialspan/bridge/attach/internal/tty"
	"github.com/serialspan/serialspan/bridge/internal/kernel/pty"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/problem"
)

// Port is the local.Side of a PTY attachment.
type Port struct {
	Terminal *tty.Terminal

	attachment *local.Attachment
	parity     parityRequest
	master     atomic.Pointer[pty.PTY] // the most recent PTY; nil before the first
	// stranded holds the programs of the latest hang-up, until a program opens the port.
	stranded atomic.Pointer[pty.Stranded]
}

// New returns a Port that does nothing until Run.
func New(t *tty.Terminal) *Port { return &Port{Terminal: t, attachment: t.Attachment} }

// Run implements local.Side.
func (p *Port) Run(ctx context.Context) { p.attachment.Repeat(ctx, p.serve) }

// Status implements local.Side.
func (p *Port) Status() use.Status { return p.attachment.Status() }

// Problems implements local.Side.
func (p *Port) Problems() []problem.Problem {
	return p.attachment.Problems(p.parityProblem(), p.orderProblem(), p.Terminal.Problem())
}

// Stranded implements attach.Attacher.Stranded.
func (p *Port) Stranded() problem.Problem { return p.stranded.Load().Problem() }

// orderProblem returns a problem if bytes from the latest program may have been sent at the wrong baud rate.
// Otherwise it returns the zero value.
func (p *Port) orderProblem() problem.Problem {
	if master := p.master.Load(); master != nil {
		if err := master.OrderProblem(); err != nil {
			err = fmt.Errorf("bytes may have been sent at the wrong baud rate, "+
				"because the agent cannot tell whether its program wrote them before or after a change: %w", err)
			return problem.FromError(problem.AttachmentOrder, "", err)
		}
	}
	return problem.Problem{}
}

// serve creates a PTY and serves it. It returns nil when ctx is done, when a program is hung up, or when
// a program has left the PTY in exclusive mode. In the last two cases the PTY is closed, and the caller
// creates a new one with the same link.
func (p *Port) serve(ctx context.Context) error {
	a, t := p.attachment, p.Terminal
	uid, gid, err := local.Owners(a.Spec.File())
	if err != nil {
		return err
	}
	c := pty.Config{Link: t.Link(), Mode: a.Spec.PTY.Mode.Perm(), UID: uid, GID: gid, Line: t.FirstLine(ctx)}
	r, err := p.open(c)
	if err != nil {
		return err
	}

	master := r.master
	p.master.Store(master)
	reading, stopReading := t.ReadingContext(ctx)
	defer stopReading()
	defer context.AfterFunc(reading, master.Interrupt)()
	if c.Link.Devpts == "" { // a stale link into a private devpts cannot point to another program's PTY
		t.NoteLink(c.Link, master.Node())
	}

	level := slog.LevelInfo
	if a.IsSetUp() {
		level = slog.LevelDebug // the PTY is replaced after each hang-up, even while the fault lasts
	}
	a.SetUp(master.Path())
	a.Log.Log(ctx, level, "attachment is ready", "path", master.Path())

	following, stop := context.WithCancel(ctx)
	if !t.Wanted().IsZero() {
		master.MarkTouched()
	}
	master.Show(p.untouchedLine())
	if p.followsRule() {
		r.workers.Go(func() { p.followRule(following, master) })
	}

	r.run(ctx)
	stop()
	r.workers.Wait()
	r.suspendOrClose(ctx)
	return nil
}
