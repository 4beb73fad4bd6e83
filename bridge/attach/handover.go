package attach

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"sync"
	"syscall"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/pty"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/use"
)

// FileStore keeps open files for the next process: the file-descriptor store of a service
// manager, or that of package handover. Names are ASCII without colons, at most 255 bytes. It
// is safe for concurrent use.
type FileStore interface {
	// Names returns the names of files from earlier processes that were not taken yet.
	Names() []string
	// Take returns the files under a name, once; nil: none. The caller closes them. The store
	// keeps its own copies.
	Take(name string) []*os.File
	// Keep adds copies of files under a name.
	Keep(name string, files ...syscall.Conn) error
	// Drop closes and removes all files under a name.
	Drop(name string) error
}

// keptPrefix begins all names that this package uses in the store.
const keptPrefix = "pty-"

// keptName is the name of a PTY attachment's files in the store. It depends on device and
// path: an application must not get the terminal of another device. It also depends on
// read_only, because a session cannot change between reading and writing.
func keptName(s client.AttachmentSpec) string {
	name := s.Where() + "\x00" + s.Device
	if s.ReadOnly {
		name += "\x00read_only"
	}
	sum := sha256.Sum256([]byte(name))
	if s.Kind() == client.KindUSB {
		return keptStickPrefix + hex.EncodeToString(sum[:8])
	}
	return keptPrefix + hex.EncodeToString(sum[:8])
}

// storedPTY is an attachment's part of the store: the terminal's master, and the memory of its
// record. nil: the terminal does not survive a restart.
type storedPTY struct {
	store    FileStore
	name     string
	log      *slog.Logger
	constant record // has the constant fields: Device, Link

	mu      sync.Mutex
	initial line.Settings // for record.Initial
	memory  *os.File
	closed  bool // memory is closed: nothing is written any more
}

func (k *storedPTY) write(r record) {
	if k == nil {
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	r.Device, r.Link, r.Initial = k.constant.Device, k.constant.Link, k.initial
	if k.closed {
		return
	}
	if err := r.writeTo(k.memory); err != nil {
		k.log.Warn("state could not be saved; a restart of the agent will lose bytes", "err", err)
	}
}

// setInitial changes Initial of all later records.
func (k *storedPTY) setInitial(s line.Settings) {
	if k == nil {
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.initial = s
}

// drop removes the terminal from the store. Then closing the terminal hangs up the application.
func (k *storedPTY) drop() {
	if k != nil && k.closeMemory() {
		k.forget()
	}
}

func (k *storedPTY) forget() {
	if err := k.store.Drop(k.name); err != nil {
		k.log.Warn("could not remove the terminal from the store of the service manager", "err", err)
	}
}

// closeMemory closes our descriptor of the memory; the store has its own. It returns false if it
// was closed before.
func (k *storedPTY) closeMemory() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.closed {
		return false
	}
	k.closed = true
	_ = k.memory.Close()
	return true
}

// openPTY takes over the terminal of the previous process, or makes a new one and puts it into
// the store.
func (t *attachment) openPTY(c pty.Config) (*pty.PTY, error) {
	t.mu.Lock()
	t.stored, t.previous = nil, nil
	t.mu.Unlock()
	t.setUnkept(nil)
	store := t.attacher.config.Files
	if store == nil {
		return pty.Open(c)
	}
	k := t.newStored()
	if files := store.Take(k.name); len(files) > 0 {
		tty, err := t.adopt(c, k, files)
		if err == nil {
			return tty, nil
		}
		t.log.Warn("could not take over the previous process's terminal; its applications are hung up", "err", err)
		k.forget()
	}
	tty, err := pty.Open(c)
	if err != nil {
		return nil, err
	}
	k.initial = tty.Last().Line
	t.keep(k, tty)
	return tty, nil
}

func (t *attachment) setStored(k *storedPTY) {
	t.mu.Lock()
	t.stored = k
	t.mu.Unlock()
}

// saveRecord writes the present state of the attachment to its record.
func (t *attachment) saveRecord() {
	t.mu.Lock()
	defer t.mu.Unlock() // during the write, so that an older record cannot replace a newer one
	k, u, r := t.stored, t.use, t.recordLocked()
	if u != nil {
		r.InUse, r.Session = true, u.Link().ID
	}
	k.write(r)
}

// recordLocked returns a record with the fields that belong to no use. mu is held.
func (t *attachment) recordLocked() record {
	return record{
		Kicked: t.right.IsKicked(), Wanted: cmp.Or(t.wanted, t.spec.Line), Untouched: t.wanted.IsZero() && !t.spec.Line.IsZero(),
	}
}

// masterAndMemory finds out which file is the terminal's master and which the record's memory: a
// store returns them in any order.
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
func (t *attachment) adopt(c pty.Config, k *storedPTY, files []*os.File) (*pty.PTY, error) {
	master, memory, err := masterAndMemory(files)
	if err != nil {
		return nil, err
	}
	k.memory = memory
	r, unread := readRecord(memory)
	if r.Untouched {
		r.Wanted = line.Settings{}
	}
	known := cmp.Or(r.Wanted, r.Initial) // the settings of the terminal, as far as the previous process knew
	c.Line = cmp.Or(known, c.Line).WithFrameOf(t.spec.Line)
	var state *pty.State
	if r.Left != nil {
		state = &r.Left.Terminal
	}
	r.InUse = r.InUse || unread != nil // without a record, assume that it was in use
	tty, err := pty.Adopt(c, master, state)
	if err != nil {
		_ = memory.Close()
		return nil, err
	}
	// A killed process may not have noted the last settings. They are an application's only if one
	// had the terminal open: otherwise the kernel still has its report.
	now := tty.Last().Line
	missed := r.Left == nil && r.InUse && (known.IsZero() || now != c.Line)
	if missed || !r.Wanted.IsZero() {
		r.Wanted, r.Untouched = now, false
	}
	if k.initial = r.Initial; r.Wanted.IsZero() || r.Initial.IsZero() {
		k.initial = now
	}
	t.restoreRecord(k, r, unread)
	t.mu.Lock()
	t.continued = r.InUse && !missed && isOpen(tty)
	running := t.recordLocked()
	t.mu.Unlock()
	running.InUse, running.Session = r.InUse, r.Session
	k.write(running) // if this process is killed now, the next must not use Left again
	return tty, nil
}

// restoreRecord takes over the state in the record. unread says why the record is unreadable.
func (t *attachment) restoreRecord(k *storedPTY, r record, unread error) {
	if r.Kicked {
		t.right.MarkKicked()
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.stored, t.previous, t.wanted = k, &r, r.Wanted
	switch {
	case r.Left != nil:
		t.totals = r.Left.Totals
		t.log.Info("terminal taken over from the previous process", "session", r.Session)
	case !r.InUse:
		t.log.Info("terminal taken over from a process that was killed; no application used it")
	default:
		t.totals.Add(use.Totals{Gaps: 1})
		t.log.Warn("terminal taken over from a process that was killed; bytes on their way are lost, in both directions", "session", r.Session, "unknown", true, "err", unread)
	}
}

// continueUse makes the first use go on with that of the previous process, if there was one.
func (t *attachment) continueUse(u *use.Use) {
	t.mu.Lock()
	r := t.previous
	t.previous, t.continued = nil, false
	t.mu.Unlock()
	switch {
	case r == nil || r.Left != nil && r.Left.Use == nil || !r.InUse:
	case r.Left == nil:
		u.Replace(r.Session)
	default:
		if err := u.Resume(r.Left.Use); err != nil {
			t.mu.Lock()
			t.totals.Add(use.Totals{Gaps: 1})
			t.mu.Unlock()
			t.log.Warn("session of the previous process cannot go on; bytes on their way are lost, in both directions", "session", r.Session, "unknown", true, "err", err)
			u.Replace(r.Session)
		}
	}
}

// isContinued reports whether the next use is for an application that had the terminal open in
// the previous process.
func (t *attachment) isContinued() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.continued
}

// isKept reports whether the attachment's terminal is in a store.
func (t *attachment) isKept() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.stored != nil
}

// continueReader makes the reader go on where that of the previous process ended.
func (r *ptyReader) continueReader(ctx context.Context) {
	r.attachment.mu.Lock()
	from := r.attachment.previous
	r.attachment.mu.Unlock()
	if from == nil || from.Left == nil || from.Left.Use == nil {
		return
	}
	r.linesOff = from.Left.LinesOff
	r.begin(ctx)
	if from.Left.Closing {
		r.close(ctx)
	}
}

// leavePTY saves the terminal's state for the next process, if this process ends and a store has
// the terminal. Otherwise it closes the terminal, which hangs up the application. Reader and
// writers of the terminal have ended before.
func (t *attachment) leavePTY(ctx context.Context, tty *pty.PTY, r *ptyReader) {
	t.mu.Lock()
	k, final := t.stored, t.recordLocked()
	final.Left = &finalState{Totals: t.totals}
	t.mu.Unlock()
	if k == nil || !errors.Is(context.Cause(ctx), use.ErrShutdown) {
		k.drop()
		_ = tty.Close()
		r.noteLastLine()
		return
	}
	var err error
	if final.Left.Terminal, err = tty.Suspend(); err != nil { // the use ended just now and has closed the terminal
		k.drop()
		return
	}
	if r.use != nil {
		final.InUse, final.Left.LinesOff, final.Left.Closing = true, r.linesOff, r.closing
		final.Left.Totals.Add(r.use.View().Totals)
		final.Left.Use = r.use.Save()
		final.Session = final.Left.Use.Session
	}
	k.write(final)
	k.closeMemory()
	t.log.Info("terminal is kept for the next process", "session", final.Session)
}

// releaseLeftoversLocked closes the stored terminals whose attachments do not exist any more,
// and removes their links. mu is held.
func (a *Attacher) releaseLeftoversLocked() {
	store := a.config.Files
	if store == nil {
		return
	}
	wanted := map[string]bool{}
	for _, t := range a.attachments {
		if t.isTTY() {
			wanted[keptName(t.spec)] = true
		}
	}
	for _, name := range store.Names() {
		if wanted[name] || !strings.HasPrefix(name, keptPrefix) {
			continue
		}
		release := a.releasePTY
		if strings.HasPrefix(name, keptStickPrefix) {
			release = a.releaseStick
		}
		path, err := release(name)
		if err = errors.Join(err, store.Drop(name)); err != nil {
			a.config.Logger.Warn("could not clean up the terminal of a removed attachment", "path", path, "err", err)
			continue
		}
		a.config.Logger.Info("terminal of a removed attachment is closed", "path", path)
	}
}

// releasePTY closes a stored terminal, and removes its link.
func (a *Attacher) releasePTY(name string) (path string, err error) {
	master, memory, err := masterAndMemory(a.config.Files.Take(name))
	if err != nil {
		return "", err
	}
	r, _ := readRecord(memory) // if it is unreadable, r.Link is empty
	return r.Link, errors.Join(pty.Release(master, pty.Link{Path: r.Link, Devpts: a.config.Devpts(r.Link)}), memory.Close())
}

// WaitSetUp waits until the Attacher has tried once to set up each attachment, or until ctx is
// done.
func (a *Attacher) WaitSetUp(ctx context.Context) error {
	a.mu.Lock()
	all := make([]*attachment, 0, len(a.attachments))
	for _, t := range a.attachments {
		all = append(all, t)
	}
	a.mu.Unlock()
	for _, t := range all {
		select {
		case <-t.ready:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}
