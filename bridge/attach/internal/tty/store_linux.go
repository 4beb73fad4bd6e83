package tty

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"os"
	"syscall"

	"github.com/serialspan/serialspan/bridge/attach/internal/record"
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/stream/age"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/problem"
)

// Store is the part of attach.FileStore that a Terminal needs.
type Store interface {
	Take(name string) []*os.File
	Keep(name string, files ...syscall.Conn) error
	Drop(name string) error
}

// These are the prefixes of the names in the store.
const (
	// Prefix is the prefix of the names of all terminals.
	Prefix = "pty-"
	// StickPrefix is the prefix of the names of virtual USB sticks. It starts with Prefix, so that an
	// older release without support for sticks closes their files.
	StickPrefix = Prefix + "usb-"
)

// Name returns the name under which an attachment's files are stored. The name depends on the device and
// the path, because a program must not get the terminal of a different device. It also depends on
// read_only, because a session cannot switch between read-only and read-write.
func Name(s client.AttachmentSpec) string {
	name := s.Where() + "\x00" + s.Device
	if s.ReadOnly {
		name += "\x00read_only"
	}
	sum := sha256.Sum256([]byte(name))
	if s.Kind() == client.KindUSB {
		return StickPrefix + hex.EncodeToString(sum[:8])
	}
	return Prefix + hex.EncodeToString(sum[:8])
}

// TakeStoredFiles resets the state for a new terminal, and returns the files that the previous process
// has left in the store, if any. The caller owns those files, and must then call Adopt or Abandon.
func (t *Terminal) TakeStoredFiles() []*os.File {
	t.mu.Lock()
	t.previous = nil
	t.storeErr = nil
	t.mu.Unlock()
	if t.Store == nil {
		return nil
	}
	return t.Store.Take(Name(t.Attachment.Spec))
}

// Abandon removes the terminal's files from the store after they could not be adopted.
func (t *Terminal) Abandon(why error) {
	t.Attachment.Log.Warn("could not take over the previous process's terminal; its applications were hung up", "err", why)
	t.removeFiles()
}

// ReplaceSession makes the next Use replace the session id. That session belongs to a killed process
// whose terminal could not be taken over.
func (t *Terminal) ReplaceSession(id session.ID) {
	t.Attachment.Count(use.Totals{Gaps: 1})
	t.mu.Lock()
	defer t.mu.Unlock()
	t.previous = &record.Record{InUse: true, Session: id}
}

// Adopted describes a terminal that was taken over from the previous process.
type Adopted struct {
	Memory  *os.File      // the memfd that holds the record; the Terminal closes it
	Record  record.Record // Record.Wanted must be zero for an untouched terminal
	ReadErr error         // the error from reading the record, or nil
	// IsContinued is true if a program has kept the terminal open, and the owner already has that
	// program's settings.
	IsContinued bool
}

// Adopt takes over the state of the previous process.
func (t *Terminal) Adopt(from Adopted) {
	a, r := t.Attachment, from.Record
	if r.Kicked {
		a.Memory.Right.MarkKicked()
	}

	switch {
	case r.Left != nil:
		a.Count(r.Left.Totals)
		a.Log.Info("terminal taken over from the previous process", "session", r.Session)
	case !r.InUse:
		a.Log.Info("terminal taken over from a process that was killed; no application was using it")
	default:
		a.Count(use.Totals{Gaps: 1})
		a.Log.Warn("terminal taken over from a process that was killed; bytes in flight were lost in both directions",
			"session", r.Session, "unknown", true, "err", from.ReadErr)
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	t.memory = from.Memory
	t.previous = &r
	t.continued = from.IsContinued
	t.wanted = r.Wanted
	t.initial = r.Initial

	running := t.recordLocked()
	running.InUse = r.InUse
	running.Session = r.Session
	running.IsInLongWait = r.IsInLongWait
	t.writeLocked(running) // clears Left, so that no later process resumes from it if this one is killed
}

// UnreadStamp returns the stamp of the bytes that the previous process has left unread, given its record.
func (t *Terminal) UnreadStamp(r record.Record) age.Stamp {
	clock := t.Attachment.Clock
	if r.Left == nil || r.Left.StoppedAt == nil { // it was killed at an unknown time
		return clock.Inherit(age.Unknown)
	}

	unread := r.Left.StoppedAt.Stamp(clock, r.Left.UnreadDate)
	if r.InUse {
		// A Modbus request may repeat one that the previous process has sent, so let it expire. This changes neither
		// the date nor the outage age of other bytes, because the clock has no outages from that time.
		unread = unread.Earlier(session.MaxAnswerWithin)
	}
	return unread
}

// Suspended returns the final state of the previous process, if that process left a suspended Use for
// the next StartUse to resume. Otherwise it returns nil.
func (t *Terminal) Suspended() *record.Final {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.previous == nil || t.previous.Left == nil || t.previous.Left.Use == nil {
		return nil
	}
	return t.previous.Left
}

// Keep puts the file of a new terminal into the store, together with a new record. It does nothing if
// there is no store. initial is saved as the terminal's initial settings.
func (t *Terminal) Keep(file syscall.Conn, initial line.Settings) {
	if t.Store == nil {
		return
	}

	memory, err := record.NewMemory()
	if err == nil {
		t.mu.Lock()
		t.memory = memory
		t.initial = initial
		t.saveLocked()
		t.mu.Unlock()

		if err = t.Store.Keep(Name(t.Attachment.Spec), file, memory); err == nil {
			return
		}
		t.closeMemory()
	}

	t.mu.Lock()
	t.storeErr = err
	t.mu.Unlock()
	t.Attachment.Log.Warn("terminal will not survive a restart of the agent", "err", err)
}

// IsAbsent reports whether a Store relies on a separate process that is not there now.
func IsAbsent(s Store) bool {
	keeper, ok := s.(interface{ IsAbsent() bool })
	return ok && keeper.IsAbsent()
}

// IsKept reports whether the terminal is in the store, and so would stay open if this process exited now.
func (t *Terminal) IsKept() bool {
	if IsAbsent(t.Store) {
		return false
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	return t.memory != nil
}

// Problem returns a problem if the terminal could not be put into the store. Otherwise it returns the zero value.
func (t *Terminal) Problem() problem.Problem {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.storeErr == nil {
		return problem.Problem{}
	}
	return problem.Problem{
		Code:  problem.AttachmentNotKept,
		Cause: fmt.Sprintf("a restart of the agent will hang up its program: %v", t.storeErr),
		Next:  "check the service manager (for systemd, the unit's FileDescriptorStoreMax)",
	}
}

// Leave writes the last record of this process. u is the suspended Use, or nil. Leave adds the state of
// u and the attachment's totals to final.
func (t *Terminal) Leave(final record.Final, u *use.Use) {
	final.Totals.Add(t.Attachment.Totals())
	if u != nil {
		final.Totals.Add(u.View().Totals)
		final.Use = u.Save()
		if final.Stick != nil {
			final.Stick.UART = *final.Use.UART // usbport restores the chip from this field
		}
	}

	t.mu.Lock()
	r := t.recordLocked()
	r.Left = &final
	if u != nil {
		r.InUse = true
		r.Session = final.Use.Session
		r.IsInLongWait = u.View().IsInLongWait
	}
	t.writeLocked(r)
	t.mu.Unlock()

	t.closeMemory()
	t.Attachment.Log.Info("terminal is kept for the next process", "session", r.Session)
}

// Drop removes the terminal from the store. After that, closing the terminal hangs up the program.
func (t *Terminal) Drop() {
	if t.closeMemory() {
		t.removeFiles()
	}
}

func (t *Terminal) removeFiles() {
	if err := t.Store.Drop(Name(t.Attachment.Spec)); err != nil {
		t.Attachment.Log.Warn("could not remove the terminal from the service manager's store", "err", err)
	}
}

// closeMemory closes this process's descriptor of the memfd; the store has its own descriptor. It
// returns false if no memfd was open.
func (t *Terminal) closeMemory() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.memory == nil {
		return false
	}
	_ = t.memory.Close()
	t.memory = nil
	return true
}

// save writes the current state to the record.
func (t *Terminal) save() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.saveLocked()
}

func (t *Terminal) saveLocked() {
	r := t.recordLocked()
	if t.use != nil {
		r.InUse = true
		r.Session = t.use.Link().ID
		r.IsInLongWait = t.use.View().IsInLongWait
	}
	t.writeLocked(r)
}

// recordLocked returns a record in which only the fields that are independent of a Use are set. The
// caller holds mu.
func (t *Terminal) recordLocked() record.Record {
	s := t.Attachment.Spec
	return record.Record{
		Device: s.Device, Link: s.Where(), Initial: t.initial, Kicked: t.Attachment.Memory.Right.IsKicked(),
		Wanted: cmp.Or(t.wanted, s.Line), Untouched: t.wanted.IsZero() && !s.Line.IsZero(),
	}
}

func (t *Terminal) writeLocked(r record.Record) {
	if t.memory == nil {
		return
	}
	if err := r.Write(t.memory); err != nil {
		t.Attachment.Log.Warn("state could not be saved; a restart of the agent will lose bytes", "err", err)
	}
}
