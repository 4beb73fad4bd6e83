package attach

import (
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/serialspan/serialspan/bridge/internal/ftdi"
	"github.com/serialspan/serialspan/bridge/internal/pty"
	"github.com/serialspan/serialspan/bridge/internal/uart"
	"github.com/serialspan/serialspan/bridge/internal/vhci"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/rawio"
)

// A virtual stick survives a restart as a PTY does: the store has its socket, and a record. The record
// has the chip's state only if the process has ended in good order. Without that state nobody knows
// which requests of the kernel wait for a reply, so the next process plugs in a new stick.

// keptStickPrefix begins the names of sticks in the store. It begins with keptPrefix, so that an older
// version releases them.
const keptStickPrefix = keptPrefix + "usb-"

// savedStick is the part of a finalState that only a stick has.
type savedStick struct {
	Port int
	Chip []byte
	UART uart.Saved
}

// keepStick puts a new stick into the store, if there is one.
func (t *attachment) keepStick(s *usbStick) {
	if t.attacher.config.Files != nil {
		t.keep(t.newStored(), s.socket)
	}
}

// takeStick takes a stick's files from the store. The socket is nil if there are none, or wrong ones.
func takeStick(store FileStore, name string) (socket *vhci.Socket, memory *os.File, err error) {
	files := store.Take(name)
	at := slices.IndexFunc(files, vhci.IsSocket)
	if len(files) == 2 && at >= 0 {
		var fd int
		if fd, err = rawio.Duplicate(files[at]); err == nil {
			socket, err = vhci.NewSocket(fd)
		}
	} else if len(files) > 0 {
		err = fmt.Errorf("take over stick: %d files, want a socket and a record", len(files))
	}
	for i, f := range files {
		if socket != nil && i != at {
			memory = f
		} else {
			_ = f.Close()
		}
	}
	return socket, memory, err
}

// adoptStick takes over the stick of the previous process. It returns nil if there is none, or if that
// stick had to be unplugged.
func (t *attachment) adoptStick() *usbStick {
	t.mu.Lock()
	t.stored, t.previous, t.unkept = nil, nil, nil
	t.mu.Unlock()
	if t.attacher.config.Files == nil {
		return nil
	}
	k := t.newStored()
	socket, memory, err := takeStick(k.store, k.name)
	if socket != nil {
		k.memory = memory
		var s *usbStick
		if s, err = t.restoreStick(k, socket); err == nil {
			return s
		}
		_ = memory.Close()
		t.attacher.usb.unplug(socket, t.identity().Entry())
	}
	if err != nil {
		t.log.Warn("could not take over the previous process's terminal; its applications are hung up", "err", err)
		k.forget()
	}
	return nil
}

func (t *attachment) restoreStick(k *storedPTY, socket usbSocket) (*usbStick, error) {
	r, err := readRecord(k.memory)
	if err != nil {
		return nil, err
	}
	if r.Left == nil || r.Left.Stick == nil {
		if r.InUse {
			t.mu.Lock()
			t.totals.Add(use.Totals{Gaps: 1})
			t.previous = &record{InUse: true, Session: r.Session} // the next use replaces that session
			t.mu.Unlock()
		}
		return nil, errors.New("the process was killed, and a virtual USB stick survives only an end in good order")
	}
	chip, err := ftdi.Restore(t.identity(), r.Left.Stick.Chip)
	if err != nil {
		return nil, err
	}
	if r.Untouched {
		r.Wanted = line.Settings{}
	}
	t.restoreRecord(k, r, nil)
	t.uart.Restore(r.Left.Stick.UART)
	t.mu.Lock()
	t.continued = r.InUse
	t.mu.Unlock()
	running := r
	running.Left = nil
	k.write(running) // if this process is killed now, the next must not use Left again
	return newStick(t, socket, r.Left.Stick.Port, chip), nil
}

// hasSavedUse reports whether the previous process has left a use to go on with.
func (t *attachment) hasSavedUse() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.previous != nil && t.previous.Left != nil && t.previous.Left.Use != nil
}

// leaveStick saves the stick for the next process and returns true, if why says that this process
// ends and a store has the stick. Otherwise it unplugs the stick. Its goroutines have ended before.
func (t *attachment) leaveStick(why error, s *usbStick) (kept bool) {
	s.mu.Lock()
	s.over = true
	s.stopTimerLocked()
	s.mu.Unlock()
	saved := &savedStick{Port: s.port, UART: t.uart.Save()}
	t.uart.Attach(nil)
	t.mu.Lock()
	k, final := t.stored, t.recordLocked()
	final.Left = &finalState{Totals: t.totals, Stick: saved}
	t.mu.Unlock()
	var err error
	saved.Chip, err = s.chip.Save()
	if k == nil || err != nil || !errors.Is(why, use.ErrShutdown) || s.use != nil && !s.use.IsSuspended() {
		k.drop()
		t.attacher.usb.unplug(s.socket, t.identity().Entry())
		return false
	}
	if s.use != nil {
		final.Left.Totals.Add(s.use.View().Totals)
		final.Left.Use = s.use.Save()
		final.InUse, final.Session = true, final.Left.Use.Session
	}
	k.write(final)
	k.closeMemory()
	_ = s.socket.Close()
	t.log.Info("terminal is kept for the next process", "session", final.Session)
	return true
}

// releaseStick unplugs a stored stick whose attachment does not exist any more, and removes its link.
func (a *Attacher) releaseStick(name string) (path string, err error) {
	socket, memory, err := takeStick(a.config.Files, name)
	if socket == nil {
		return "", err
	}
	r, _ := readRecord(memory) // if it is unreadable, r.Link is empty
	identity := ftdi.NewIdentity(r.Device, r.Link)
	a.usb.unplug(socket, identity.Entry())
	return r.Link, errors.Join(pty.Link{Path: r.Link}.RemoveStale(entryPath(identity)), memory.Close())
}
