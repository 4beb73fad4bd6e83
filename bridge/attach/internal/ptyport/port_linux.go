// Package ptyport is the attachment that applications open as a PTY. A session begins with the first
// open and ends with the last close.
//
// # Line settings
//
// An untouched PTY shows the attachment's line, else that of the device's rule, and a session
// begins with the same. Once an application has called tcsetattr, even with equal values, the
// PTY's settings go with every open. They also pass to the PTY that replaces a hung-up one.
// On a shared device each tcsetattr sets the line, and so does each open of a PTY that is
// touched or has the attachment's line.
//
// # Goroutines
//
// Port.Run reads the PTY. One more goroutine follows the device's rule, and one looks for the next
// application while the bytes of the last one are delivered.
package ptyport

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/serialspan/serialspan/bridge/attach/internal/local"
	"github.com/serialspan/serialspan/bridge/attach/internal/tty"
	"github.com/serialspan/serialspan/bridge/internal/pty"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/problem"
)

// Port is the local.Side of a PTY attachment.
type Port struct {
	Terminal *tty.Terminal

	attachment *local.Attachment
	parity     parityRequest
	master     atomic.Pointer[pty.PTY] // the latest; nil: there was none
}

// New returns a Port that does nothing until Run.
func New(t *tty.Terminal) *Port { return &Port{Terminal: t, attachment: t.Attachment} }

// Run implements local.Side.
func (p *Port) Run(ctx context.Context) { p.attachment.Repeat(ctx, p.serve) }

// Status implements local.Side.
func (p *Port) Status() use.Status { return p.attachment.Status() }

// Problems implements local.Side.
func (p *Port) Problems() []problem.Problem {
	return p.attachment.Problems(
		problem.New(problem.AttachmentParity, "", p.parityProblem()),
		problem.New(problem.AttachmentOrder, "", p.orderProblem()),
		problem.New(problem.AttachmentNotKept, "", p.Terminal.Problem()),
	)
}

// orderProblem returns "cause; what to do" if bytes of the latest application may have left at a wrong speed.
func (p *Port) orderProblem() string {
	if master := p.master.Load(); master != nil {
		if err := master.OrderProblem(); err != nil {
			return fmt.Sprintf("bytes may have been sent at the wrong baud rate, because the agent cannot tell whether its program wrote them before or after a change: %v", err)
		}
	}
	return ""
}

// serve makes a PTY and serves it until ctx is done, or until an application is hung up or has left
// the PTY exclusive. That closes the PTY, and the caller makes a new one with the same link. All return nil.
func (p *Port) serve(ctx context.Context) error {
	a, t := p.attachment, p.Terminal
	uid, gid, err := local.Owners(a.Spec.File())
	if err != nil {
		return err
	}
	c := pty.Config{Link: t.Link(), Mode: a.Spec.PTY.Mode.Perm(), UID: uid, GID: gid, Line: t.FirstLine(ctx)}
	master, err := p.open(c)
	if err != nil {
		return err
	}
	p.master.Store(master)
	defer context.AfterFunc(ctx, master.Interrupt)()
	if c.Link.Devpts == "" { // a link into a devpts of its own cannot lead to a stranger's PTY
		t.NoteLink(c.Link, master.Node())
	}
	a.SetUp(master.Path())
	a.Log.Info("attachment is ready", "path", master.Path())
	var workers sync.WaitGroup
	following, stop := context.WithCancel(ctx)
	if !t.Wanted().IsZero() {
		master.MarkTouched()
	}
	master.Show(p.untouchedLine())
	if p.followsRule() {
		workers.Go(func() { p.followRule(following, master) })
	}
	r := reader{port: p, master: master, workers: &workers, eventLine: master.Last().Line}
	r.run(ctx)
	stop()
	workers.Wait()
	r.suspendOrClose(ctx)
	return nil
}
