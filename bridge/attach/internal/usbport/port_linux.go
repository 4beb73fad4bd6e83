// Package usbport implements the attachment that programs open as a USB serial adapter. Package ftdi
// emulates the chip, and package vhci plugs it into the kernel. A session begins with the first open of
// the tty and ends with the last close.
//
// Port.Run monitors the device. Each stick has three more goroutines: one responds to the kernel, one
// forwards the chip's events, and one interrupts the other two when the stick ends.
package usbport

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/attach/internal/local"
	"github.com/serialspan/serialspan/bridge/attach/internal/tty"
	"github.com/serialspan/serialspan/bridge/attach/internal/vhci"
	"github.com/serialspan/serialspan/bridge/internal/backoff"
	"github.com/serialspan/serialspan/bridge/internal/protocol/ftdi"
	"github.com/serialspan/serialspan/bridge/internal/stream/link"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/problem"
)

const (
	// lookupPause is the pause between two registry lookups while the registry keeps changing. Jitter
	// shortens it by up to half.
	lookupPause = 500 * time.Millisecond
	// pollPause is the pause between lookups if the registry does not signal changes.
	pollPause = 2 * time.Second
)

// errHungUp is wrapped by the error with which a stick is unplugged when its device stays unreachable.
var errHungUp = errors.New("the stick is unplugged until the device is back")

// Port is the local.Side of a virtual USB stick. It outlives each stick that it plugs in.
type Port struct {
	attachment *local.Attachment
	terminal   *tty.Terminal
	kernel     *Kernel
	identity   ftdi.Identity

	mu      sync.Mutex
	last    *use.Use // the most recent Use, even if it has ended; nil before the first
	problem string   // the refused setting that the previous process reported for its last Use
}

// New returns a Port that does nothing until Run.
func New(t *tty.Terminal, kernel *Kernel) *Port {
	s := t.Attachment.Spec
	return &Port{attachment: t.Attachment, terminal: t, kernel: kernel, identity: ftdi.NewIdentity(s.Device, s.Where())}
}

// Run implements local.Side.
func (p *Port) Run(ctx context.Context) { p.attachment.Repeat(ctx, p.serve) }

// Status implements local.Side.
func (p *Port) Status() use.Status { return p.attachment.Status() }

// Problems implements local.Side.
func (p *Port) Problems() []problem.Problem {
	return p.attachment.Problems(p.settingProblem(), p.terminal.Problem())
}

// settingProblem returns a problem if the device has refused a setting of the program.
func (p *Port) settingProblem() problem.Problem {
	if cause := p.refusal(); cause != "" {
		return problem.Problem{
			Code:  problem.AttachmentSetting,
			Cause: "one of its program's settings was not applied: " + cause,
			Next:  "change the program's settings, or use a different adapter",
		}
	}
	return problem.Problem{}
}

// refusal returns why a setting of the latest program was not applied, or "" if all its settings were.
func (p *Port) refusal() string {
	p.mu.Lock()
	last, problem := p.last, p.problem
	p.mu.Unlock()
	if last == nil {
		return problem
	}
	if err := last.Lines.Status().Problem; err != nil {
		return err.Error()
	}
	return ""
}

func (p *Port) noteUse(u *use.Use) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.last = u
}

// entryPath returns the target of a stick's link, in /dev/serial/by-id. A link to /dev/ttyUSBn could
// point to a different stick once this one is unplugged.
func entryPath(i ftdi.Identity) string { return filepath.Join(vhci.EntryDir, i.Entry()) }

// serve plugs in a virtual stick and serves it until ctx is done. If the device stays unreachable, serve
// unplugs the stick and waits for the device to return; the caller then plugs in a new stick. serve
// returns nil in both cases.
func (p *Port) serve(ctx context.Context) error {
	kept, err := p.serveStick(ctx)
	if errors.Is(err, errHungUp) {
		p.waitUnplugged(ctx, err)
		err = nil
	}
	if ctx.Err() != nil {
		err = nil
	}
	if !kept && (err != nil || ctx.Err() != nil) {
		_ = p.terminal.Link().RemoveStale(entryPath(p.identity)) // if this fails, the remaining link is dangling and harmless
	}
	if err != nil {
		return fmt.Errorf("virtual USB stick: %w", err)
	}
	return nil
}

// serveStick serves one stick, and returns the reason why it stopped. kept is true if the stick stays
// plugged in for the next process.
func (p *Port) serveStick(ctx context.Context) (kept bool, err error) {
	uid, gid, err := local.Owners(p.attachment.Spec.File())
	if err != nil {
		return false, err
	}

	s := p.adoptStick()
	isNew := s == nil
	if isNew {
		socket, port, err := p.kernel.Plug()
		if err != nil {
			return false, err
		}
		s = newStick(p, socket, port, ftdi.New(p.identity), p.attachment.Clock.Now())
	}

	serving, end := context.WithCancelCause(ctx)
	defer end(nil)
	s.end = end
	var workers sync.WaitGroup
	reading, stopReading := p.terminal.ReadingContext(serving)
	defer stopReading()
	workers.Go(func() { s.read(reading) })
	workers.Go(func() {
		<-reading.Done()
		s.interrupt()
	})

	node := vhci.TTY{Entry: p.identity.Entry(), Mode: p.attachment.Spec.USB.Mode.Perm(), UID: uid, GID: gid}
	if isNew {
		first := cmp.Or(p.terminal.FirstLine(serving), line.Default())
		node.Found = func(path string) error {
			if err := s.preset(serving, path, first); err != nil {
				return err
			}
			s.update(s.chip.Begin)
			p.terminal.Keep(s.socket, line.Settings{})
			workers.Go(func() { s.forward(serving, reading, &workers) })
			return nil
		}
	} else {
		workers.Go(func() { s.forward(serving, reading, &workers) })
	}

	path, err := p.kernel.Prepare(serving, s.number, node)
	if err == nil {
		err = p.linkStick()
	}
	if err == nil {
		p.attachment.SetUp(p.attachment.Spec.Where())
		p.attachment.Log.Info("virtual USB stick is plugged in", "path", path)
		err = s.watchDevice(serving)
	}

	end(err)
	workers.Wait()
	return p.leaveStick(context.Cause(serving), s), context.Cause(serving)
}

// preset gives a new tty its initial line settings, unless a program has already opened the tty.
func (s *stick) preset(ctx context.Context, path string, first line.Settings) error {
	var isOpen bool
	s.update(func() { isOpen = s.chip.IsOpen() })
	if isOpen {
		return nil
	}
	// Close the socket if ctx ends. Otherwise the kernel would wait forever for the chip's reply.
	defer context.AfterFunc(ctx, func() { _ = s.socket.Close() })()
	return s.port.kernel.Preset(path, first)
}

// linkStick creates the attachment's link. It records the link, so that the next process can remove it
// if this one is killed.
func (p *Port) linkStick() error {
	l, target := p.terminal.Link(), entryPath(p.identity)
	if err := l.Make(target); err != nil {
		return err
	}
	p.terminal.NoteLink(l, target)
	return nil
}

// watchDevice returns when ctx is done, or when the device has been missing for the hold time while no
// program had the tty open. While a program has it open, the Use enforces the hold time instead.
func (s *stick) watchDevice(ctx context.Context) error {
	p := s.port
	changes, stop := p.attachment.Devices.Watch()
	defer stop()

	var missing time.Time // when the device went missing; zero while it is present
	for ctx.Err() == nil {
		var again <-chan time.Time
		_, err := p.lookUpDevice(ctx)
		switch hold, inUse := s.holdTime(); {
		case err == nil:
			missing = time.Time{}
		case missing.IsZero() || inUse:
			missing = time.Now()
			again = time.After(min(hold, link.MaxRedialPause))
		case time.Since(missing) >= hold:
			return fmt.Errorf("%w: %w", errHungUp, err)
		default:
			again = time.After(min(hold-time.Since(missing), link.MaxRedialPause))
		}
		if changes == nil && again == nil {
			again = time.After(pollPause)
		}

		(&backoff.Backoff{First: lookupPause, Max: lookupPause}).Wait(ctx, 0, nil) // limit the rate of lookups
		select {
		case <-changes:
		case <-again:
		case <-ctx.Done():
		}
	}
	return context.Cause(ctx)
}

// waitUnplugged waits until the device is reachable again, or ctx is done. Meanwhile the attachment's
// status shows the error why.
func (p *Port) waitUnplugged(ctx context.Context, why error) {
	p.attachment.Log.Info("virtual USB stick is unplugged", "err", why)
	before := p.attachment.SwapError(why)
	defer p.attachment.SwapError(before)
	changes, stop := p.attachment.Devices.Watch()
	defer stop()
	pause := backoff.Backoff{First: local.FirstSetupPause, Min: lookupPause}
	for isFound := true; ctx.Err() == nil; {
		pause.Max = link.MaxRedialPause
		if !isFound && changes != nil {
			pause.Max = local.MaxSetupPause // a long pause is fine, because a change in the registry ends it early
		}
		pause.Wait(ctx, 0, changes)
		target, err := p.lookUpDevice(ctx)
		isFound = err == nil
		if isFound && p.attachment.Devices.Reaches(ctx, target) {
			break
		}
	}
}

func (p *Port) lookUpDevice(ctx context.Context) (use.Target, error) {
	return p.attachment.Devices.Lookup(ctx, p.attachment.Spec.Device, local.LookupTimeout)
}
