package attach

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/backoff"
	"github.com/serialspan/serialspan/bridge/internal/ftdi"
	"github.com/serialspan/serialspan/bridge/internal/link"
	"github.com/serialspan/serialspan/bridge/internal/pty"
	"github.com/serialspan/serialspan/bridge/internal/vhci"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/use"
)

// usbSocket is a chip's connection to the kernel, as a vhci.Socket.
type usbSocket interface {
	io.ReadWriteCloser
	syscall.Conn
	SetReadDeadline(time.Time) error
}

// usbKernel is what a virtual stick needs of the kernel. Tests play it.
type usbKernel struct {
	plug        func() (socket usbSocket, port int, err error)
	prepare     func(ctx context.Context, port int, tty vhci.TTY) (path string, err error)
	preset      func(path string, s line.Settings) error
	unplug      func(socket usbSocket, entry string)
	removeStale func()
}

func realKernel() usbKernel {
	c := &vhci.Controller{}
	return usbKernel{
		plug:    func() (usbSocket, int, error) { return c.Plug() },
		prepare: c.Prepare, preset: pty.Preset, removeStale: c.RemoveStale,
		unplug: func(socket usbSocket, entry string) { c.Unplug(socket.(*vhci.Socket), entry) },
	}
}

// errHungUp is wrapped by the reason for unplugging a stick whose device stays out of reach.
var errHungUp = errors.New("the stick is unplugged until the device is back")

func (t *attachment) isUSB() bool { return t.spec.Kind() == client.KindUSB }

// isTTY reports whether applications open the attachment as a terminal.
func (t *attachment) isTTY() bool { return t.isPTY() || t.isUSB() }

func (t *attachment) identity() ftdi.Identity { return ftdi.NewIdentity(t.spec.Device, t.spec.Where()) }

// entryPath is the target of a stick's link. A link to /dev/ttyUSBn could lead to another stick once
// this one is unplugged.
func entryPath(i ftdi.Identity) string { return filepath.Join(vhci.EntryDir, i.Entry()) }

// runUSB plugs in a virtual stick and serves it until ctx is done. If the device stays out of reach, it
// unplugs the stick and waits for the device; the caller then plugs in the next. Both return nil.
func (t *attachment) runUSB(ctx context.Context) error {
	kept, err := t.serveStick(ctx)
	if errors.Is(err, errHungUp) {
		t.waitUnplugged(ctx, err)
		err = nil
	}
	if ctx.Err() != nil {
		err = nil
	}
	if !kept && (err != nil || ctx.Err() != nil) {
		_ = t.link().RemoveStale(entryPath(t.identity())) // if it stays, it leads nowhere
	}
	if err != nil {
		return fmt.Errorf("virtual USB stick: %w", err)
	}
	return nil
}

// serveStick serves one stick, and returns why that has ended. kept: the stick stays plugged in for
// the next process.
func (t *attachment) serveStick(ctx context.Context) (kept bool, err error) {
	uid, gid, err := t.owners()
	if err != nil {
		return false, err
	}
	s := t.adoptStick()
	isNew := s == nil
	if isNew {
		socket, port, err := t.attacher.usb.plug()
		if err != nil {
			return false, err
		}
		s = newStick(t, socket, port, ftdi.New(t.identity()))
	}
	serving, end := context.WithCancelCause(ctx)
	defer end(nil)
	s.end = end
	var workers sync.WaitGroup
	workers.Go(func() { s.read(serving) })
	workers.Go(func() {
		<-serving.Done()
		s.interrupt()
	})
	tty := vhci.TTY{Entry: t.identity().Entry(), Mode: t.spec.USB.Mode.Perm(), UID: uid, GID: gid}
	if isNew {
		first := cmp.Or(t.firstLine(serving), line.Default())
		tty.Found = func(path string) error {
			if err := s.preset(serving, path, first); err != nil {
				return err
			}
			s.change(s.chip.Begin)
			t.keepStick(s)
			workers.Go(func() { s.forward(serving, &workers) })
			return nil
		}
	} else {
		workers.Go(func() { s.forward(serving, &workers) })
	}
	path, err := t.attacher.usb.prepare(serving, s.port, tty)
	if err == nil {
		err = t.linkStick()
	}
	if err == nil {
		t.setUp(t.spec.Where(), nil)
		t.log.Info("virtual USB stick is plugged in", "path", path)
		err = s.watchDevice(serving)
	}
	end(err)
	workers.Wait()
	return t.leaveStick(context.Cause(serving), s), context.Cause(serving)
}

// preset gives a new tty the line settings with which a session begins, unless an application was faster.
func (s *usbStick) preset(ctx context.Context, path string, first line.Settings) error {
	var isOpen bool
	if s.change(func() { isOpen = s.chip.IsOpen() }); isOpen {
		return nil
	}
	defer context.AfterFunc(ctx, func() { _ = s.socket.Close() })() // else the kernel waits for ever for a reply
	return s.attachment.attacher.usb.preset(path, first)
}

// linkStick makes the attachment's link, and remembers it for the process after a kill.
func (t *attachment) linkStick() error {
	l, target := t.link(), entryPath(t.identity())
	if err := l.Make(target); err != nil {
		return err
	}
	t.attacher.memory.noteLink(l.Path, MadeLink{Node: target, User: l.User, Groups: l.Groups})
	return nil
}

// watchDevice returns when ctx is done, or when the device could not be found for the hold time while
// no application had the tty open. A use has its own hold time.
func (s *usbStick) watchDevice(ctx context.Context) error {
	t := s.attachment
	changes, stop := t.attacher.config.Watch()
	defer stop()
	var missing time.Time // since when; zero: it is not
	for ctx.Err() == nil {
		var again <-chan time.Time
		_, err := t.lookForDevice(ctx)
		switch hold, inUse := s.holdTime(); {
		case err == nil:
			missing = time.Time{}
		case missing.IsZero() || inUse:
			missing, again = time.Now(), time.After(min(hold, link.MaxRedialPause))
		case time.Since(missing) >= hold:
			return fmt.Errorf("%w: %w", errHungUp, err)
		default:
			again = time.After(min(hold-time.Since(missing), link.MaxRedialPause))
		}
		if changes == nil && again == nil {
			again = time.After(maxPollPause)
		}
		(&backoff.Backoff{First: maxLookPause, Most: maxLookPause}).Wait(ctx, 0, nil) // the registry may change all the time
		select {
		case <-changes:
		case <-again:
		case <-ctx.Done():
		}
	}
	return context.Cause(ctx)
}

// waitUnplugged waits until the device is back, or ctx is done. Meanwhile the status has why.
func (t *attachment) waitUnplugged(ctx context.Context, why error) {
	t.log.Info("virtual USB stick is unplugged", "err", why)
	t.mu.Lock()
	before := t.last
	t.last = why
	t.mu.Unlock()
	changes, stop := t.attacher.config.Watch()
	defer stop()
	pause := backoff.Backoff{First: firstSetupPause, Least: maxLookPause}
	for isFound := true; ctx.Err() == nil; {
		if pause.Most = link.MaxRedialPause; !isFound && changes != nil {
			pause.Most = maxSetupPause // a change will end the pause
		}
		pause.Wait(ctx, 0, changes)
		target, err := t.lookForDevice(ctx)
		if isFound = err == nil; isFound && t.attacher.reaches(ctx, target) {
			break
		}
	}
	t.mu.Lock()
	t.last = before
	t.mu.Unlock()
}

// lookForDevice finds the device in the registry, and notes the line of its rule.
func (t *attachment) lookForDevice(ctx context.Context) (use.Target, error) {
	ctx, cancel := context.WithTimeout(ctx, lookTimeout)
	defer cancel()
	target, err := t.attacher.find(ctx, t.spec.Device)
	if err == nil {
		t.attacher.memory.noteRule(t.spec.Device, target)
	}
	return target, err
}

// reaches reports whether a stream to the owner can be made. The registry learns only some time later
// that a node has failed. It opens no session.
func (a *Attacher) reaches(ctx context.Context, target use.Target) bool {
	if a.config.Agent != nil {
		return true // only the agent dials
	}
	ctx, cancel := context.WithTimeout(ctx, lookTimeout)
	defer cancel()
	conn, err := a.config.Dial(ctx, target.Owner)
	if err == nil {
		_ = conn.Close()
	}
	return err == nil
}

// usbProblem returns "cause; what to do" if the device has refused a setting of the application.
func (t *attachment) usbProblem() string {
	if !t.isUSB() {
		return ""
	}
	if err := t.uart.Problem(); err != nil {
		return fmt.Sprintf("a setting of its program is not in force: %v; change the program's settings, or the adapter", err)
	}
	return ""
}
