package ptyuart

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/chans"
	"github.com/serialspan/serialspan/bridge/internal/kernel/pty"
	"github.com/serialspan/serialspan/bridge/internal/kernel/seccomp"
	"github.com/serialspan/serialspan/bridge/internal/stream/link"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
)

// Config describes a Port.
type Config struct {
	// Uses returns the configuration for one Use of the device, and a function to call when that Use has
	// ended. Required.
	Uses    func() (config use.Config, leave func())
	Options use.Options  // the options of each Use; the zero value is valid
	Take    session.Take // whether to take the device from another consumer; by default the device's rule decides
	// Terminal specifies the link, the mode and the group of each PTY. Without a link, the port cannot
	// be opened again after a hang-up.
	Terminal pty.BareConfig
	// Note is called with events that the user should know about: lost bytes, refused settings, and the
	// loss and return of the device. It must not block.
	Note func(error)
}

// Port is a path at which programs open a remote device. It holds the device from Open until Close, and
// reconnects if it loses the device.
type Port struct {
	config   Config
	path     string
	isModbus bool
	memory   *use.Memory
	workers  sync.WaitGroup // tracks the goroutines of the Uses
	stop     context.CancelCauseFunc
	running  sync.WaitGroup
	// reserved is a placeholder PTY that occupies the path while the port is hung up, or nil. Only run
	// changes it.
	reserved *pty.Bare
	stranded stranded // only run uses it

	mu       sync.Mutex // guards terminal, and is held during each call of terminal.serve
	terminal *terminal  // nil while the port is hung up
}

// Open opens the device and creates its PTY. ctx applies only to this call. The caller must Close the Port.
func Open(ctx context.Context, config Config) (*Port, error) {
	p := &Port{config: config, path: config.Terminal.Link.Path, memory: use.NewMemory(config.Take)}
	config.Options.FailFast = true
	c, err := connect(ctx, config, p.memory, &p.workers, p.noteCarrierDrop)
	if err == nil {
		if err = pty.CheckLink(config.Terminal.Link); err == nil {
			err = p.plug(c, nil)
		}
		if err != nil {
			c.end()
		}
	}
	if err != nil {
		p.workers.Wait()
		return nil, err
	}

	p.isModbus = c.isModbus()
	if p.path == "" {
		p.path = p.current().tty.Node
	}

	ctx, p.stop = context.WithCancelCause(context.WithoutCancel(ctx))
	p.running.Go(func() { p.run(ctx) })
	return p, nil
}

// Path returns the path of the link, or the path of the PTY if there is no link.
func (p *Port) Path() string { return p.path }

// IsModbus reports whether the device was a Modbus bus when Open was called.
func (p *Port) IsModbus() bool { return p.isModbus }

// IsTarget reports whether an ioctl targets the Port's PTY. file is the result of c.File.
func (p *Port) IsTarget(c *seccomp.Call, file seccomp.File) bool {
	t := p.current()
	return t != nil && t.isTarget(c, file)
}

// Serve handles an ioctl if it targets the Port's PTY, and reports whether it does. It does not block.
func (p *Port) Serve(c *seccomp.Call, file seccomp.File) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	is := p.terminal != nil && p.terminal.isTarget(c, file)
	if is {
		p.terminal.serve(c)
	}
	return is
}

// Close delivers the bytes that programs have written, and ends the session. It drops undelivered bytes
// when ctx is done, or when the device accepts nothing for the hold time. Serve must not be called
// during or after Close.
func (p *Port) Close(ctx context.Context) {
	p.stop(use.ErrLocalClosed)
	p.running.Wait()
	if t := p.swap(nil); t != nil {
		t.finish(ctx)
		t.hangUp()
		p.release(t.tty)
	}
	p.release(p.reserved)
	p.workers.Wait()
}

func (p *Port) current() *terminal {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.terminal
}

func (p *Port) swap(t *terminal) (before *terminal) {
	p.mu.Lock()
	defer p.mu.Unlock()
	before, p.terminal = p.terminal, t
	return before
}

// release closes a PTY, which may be nil.
func (p *Port) release(tty *pty.Bare) {
	if tty == nil {
		return
	}
	if err := tty.Close(); err != nil {
		p.config.Note(err)
	}
}

func (p *Port) noteCarrierDrop() {
	if t := p.current(); t != nil {
		t.noteCarrierDrop()
	}
}

// run replaces the terminal after each hang-up, until ctx is done.
func (p *Port) run(ctx context.Context) {
	for t := p.current(); t != nil; t = p.current() {
		why := p.awaitHangUp(ctx, t)
		if why == nil {
			return
		}
		if t.wasOpened.Load() {
			p.stranded = stranded{}
		}

		hasLink := p.config.Terminal.Link.Path != ""
		if why == errCarrierLost && hasLink {
			if why = p.plug(t.connection, t); why == nil {
				continue
			}
		}

		reconnects := hasLink && !p.takesTurns()
		if reconnects {
			p.noteStranded(t)
		}
		p.unplug(why)
		t.end()
		if reconnects {
			p.reconnect(ctx)
		}
	}
}

var errCarrierLost = errors.New("the carrier was lost")

// awaitHangUp returns why t must be hung up, or nil when ctx is done.
func (p *Port) awaitHangUp(ctx context.Context, t *terminal) error {
	defer p.stranded.watch(ctx, t)()
	select {
	case <-ctx.Done():
		return nil
	case <-t.ctx.Done():
		return context.Cause(t.ctx)
	case <-t.carrier.lost:
		return errCarrierLost
	}
}

// takesTurns reports whether the port was configured to wait until the device is free. A hang-up is then
// final, because another program may change the device's state before the program's next step.
func (p *Port) takesTurns() bool { return p.config.Options.IsWaiter }

// plug creates a terminal for c, and replaces the terminal earlier with it. earlier may be nil. If plug
// fails, nothing has changed.
func (p *Port) plug(c *connection, earlier *terminal) error {
	t, err := newTerminal(c, p.config.Terminal, earlier)
	if err != nil {
		return err
	}

	t.orderMu.Lock() // an open of t must be forwarded after the close of earlier
	p.swap(t)
	if err := t.tty.MakeLink(); err != nil {
		p.swap(earlier)
		t.orderMu.Unlock()
		t.hangUp()
		_ = t.tty.Close()
		return err
	}

	if earlier != nil {
		earlier.hangUp()
		p.release(earlier.tty)
	}
	p.release(p.reserved)
	p.reserved = nil

	t.start()
	t.orderMu.Unlock()
	return nil
}

// unplug hangs up the terminal. It reserves the port's path, so that the path cannot lead to an
// unrelated terminal.
func (p *Port) unplug(why error) {
	config := p.config.Terminal
	if config.Link.Path == "" {
		p.config.Note(fmt.Errorf("the port was hung up, and can only be reopened if it has a --link: %w", why))
		t := p.swap(nil)
		t.hangUp()
		p.reserved = t.tty // Linux does not reuse the PTY's number while the slave is open
		return
	}

	until := "the device is back"
	if p.takesTurns() {
		until = "you start the job again"
	}
	p.config.Note(fmt.Errorf("the port is hung up until %s: %w", until, why))

	config.Line = line.Default()
	config.IsLocked = true
	var err error
	if p.reserved, err = pty.OpenBare(config); err == nil {
		err = p.reserved.MakeLink()
	}
	if err != nil {
		p.config.Note(err) // the link is then removed together with the terminal
	}

	t := p.swap(nil)
	t.hangUp()
	p.release(t.tty)
}

// reconnect opens the device again and creates a new terminal. It retries until it succeeds or ctx is done.
func (p *Port) reconnect(ctx context.Context) {
	for ctx.Err() == nil {
		pause := time.After(link.MaxRedialPause) // limits the rate of retries, because an owner may refuse immediately
		if c, err := connect(ctx, p.config, p.memory, &p.workers, p.noteCarrierDrop); err == nil {
			if err = p.plug(c, nil); err == nil {
				p.config.Note(errors.New("the device is back, and the port can be opened again"))
				return
			}
			p.config.Note(err)
			c.end()
		}
		chans.Wait(ctx, pause)
	}
}
