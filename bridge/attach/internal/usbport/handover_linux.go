package usbport

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/serialspan/serialspan/bridge/attach/internal/record"
	"github.com/serialspan/serialspan/bridge/attach/internal/tty"
	"github.com/serialspan/serialspan/bridge/attach/internal/vhci"
	"github.com/serialspan/serialspan/bridge/internal/kernel/pty"
	"github.com/serialspan/serialspan/bridge/internal/protocol/ftdi"
	"github.com/serialspan/serialspan/bridge/internal/uart"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/rawio"
)

// A virtual stick survives a restart in the same way as a PTY: the store keeps its socket and a record.
// The record contains the chip's state only after a clean shutdown. Without that state, the next process
// cannot know which of the kernel's requests are waiting for a reply, so it plugs in a new stick.

// socketAndMemory identifies the socket and the record's memfd among a stick's files from the store.
// socket is nil if there are no files, or if they are not the expected ones.
func socketAndMemory(files []*os.File) (socket *vhci.Socket, memory *os.File, err error) {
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
func (p *Port) adoptStick() *stick {
	socket, memory, err := socketAndMemory(p.terminal.TakeStoredFiles())
	if socket != nil {
		var s *stick
		if s, err = p.restoreStick(socket, memory); err == nil {
			return s
		}
		_ = memory.Close()
		p.kernel.Unplug(socket, p.identity.Entry())
	}
	if err != nil {
		p.terminal.Abandon(err)
	}
	return nil
}

func (p *Port) restoreStick(socket Socket, memory *os.File) (*stick, error) {
	r, err := record.Read(memory)
	if err != nil {
		return nil, err
	}
	if r.Left == nil || r.Left.Stick == nil {
		if r.InUse {
			p.terminal.ReplaceSession(r.Session)
		}
		return nil, errors.New("the process was killed, and a virtual USB stick only survives a clean shutdown")
	}

	chip, err := ftdi.Restore(p.identity, r.Left.Stick.Chip)
	if err != nil {
		return nil, err
	}

	if r.Untouched {
		r.Wanted = line.Settings{}
	}
	signals := r.Left.Stick.UART

	p.mu.Lock()
	p.problem = cmp.Or(signals.LineProblem, signals.SignalProblem)
	p.mu.Unlock()

	p.terminal.Adopt(tty.Adopted{Memory: memory, Record: r, IsContinued: r.InUse})
	return newStick(p, socket, r.Left.Stick.Port, chip, p.terminal.UnreadStamp(r)), nil
}

// leaveStick saves the stick for the next process and returns true, if why is a shutdown and the stick
// is in the store. Otherwise, or if its state cannot be saved, it unplugs the stick. The stick's
// goroutines must have ended.
func (p *Port) leaveStick(why error, s *stick) (kept bool) {
	s.mu.Lock()
	s.isFrozen = true
	s.stopTimerLocked()
	s.mu.Unlock()
	saved := &record.Stick{Port: s.number, UART: uart.Saved{SignalProblem: p.refusal()}}
	var err error
	saved.Chip, err = s.chip.Save()
	canHandOver := p.terminal.IsKept() && err == nil && errors.Is(why, use.ErrShutdown)
	if !canHandOver || (s.use != nil && !s.use.IsSuspended()) {
		p.terminal.Drop()
		p.kernel.Unplug(s.socket, p.identity.Entry())
		return false
	}

	unread := s.source.Unread()
	if s.chip.HasWrites() || s.stamps.expectsRefill() {
		unread = s.stamps.oldest
	}
	p.terminal.Leave(record.Final{Stick: saved, StoppedAt: new(record.MomentOf(unread)), UnreadDate: record.DateOf(unread)}, s.use)
	_ = s.socket.Close()
	return true
}

// Release unplugs a stored stick whose attachment does not exist any more, and removes its link.
func Release(files []*os.File, kernel *Kernel) (path string, err error) {
	socket, memory, err := socketAndMemory(files)
	if socket == nil {
		return "", err
	}
	r, _ := record.Read(memory) // if the record is unreadable, r.Link is empty
	identity := ftdi.NewIdentity(r.Device, r.Link)
	kernel.Unplug(socket, identity.Entry())
	return r.Link, errors.Join(pty.Link{Path: r.Link}.RemoveStale(entryPath(identity)), memory.Close())
}
