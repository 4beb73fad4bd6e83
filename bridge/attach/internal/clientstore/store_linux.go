// Package clientstore keeps the clients of raw TCP ports and UNIX sockets connected across a restart. The other kinds of
// listening sockets have protocol state, which no process saves.
//
// The file store holds two files for a client that has the device: its socket, and a memfd with a record.
//
//   - A client that has never written is in the store all the time, so it also survives a crash.
//   - Any other client enters the store at a clean stop. A crash may lose some of its bytes, and a job must not go on
//     with a hole, so the kernel then disconnects it immediately.
//
// Only Guard starts a goroutine, so that no bytes wait for the store.
package clientstore

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"os"
	"sync"
	"syscall"

	"github.com/serialspan/serialspan/bridge/attach/internal/local"
	"github.com/serialspan/serialspan/bridge/attach/internal/record"
	"github.com/serialspan/serialspan/bridge/attach/internal/sockport"
	"github.com/serialspan/serialspan/bridge/attach/internal/tty"
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/use"
)

// Prefix is the prefix of all clients' names in the file store. Version 0.12.0 uses the same.
const Prefix = tty.Prefix + "client-"

// PrefixOf returns the prefix of the names of one attachment's clients. It depends on each setting that a running session
// cannot change, and on who may connect to a UNIX socket.
func PrefixOf(a *local.Attachment) string {
	s := a.Spec
	isShared := s.Busy == profile.BusyShare
	key := fmt.Sprintf("%q %q %t %t %q %q %d %q %q", a.ID, s.Device, s.ReadOnly, isShared, s.Assist, s.Line, s.Unix.Mode, s.Unix.Owner, s.Unix.Group)
	sum := sha256.Sum256([]byte(key))
	return fmt.Sprintf("%s%x-", Prefix, sum[:8])
}

// IsFor reports whether the clients of an attachment can be kept.
func IsFor(s client.AttachmentSpec) bool {
	return s.Kind() == client.KindTCP || s.Kind() == client.KindUnix
}

// Files is attach.FileStore.
type Files interface {
	tty.Store
	Names() []string
}

// Config holds the arguments of New. All are required.
type Config struct {
	Attachment *local.Attachment // the attachment whose clients are kept
	Files      Files             // keeps their sockets and records
	Slots      *Slots            // shared by all attachments that use Files
	// SwapUndelivered remembers, outside the file store, whether this process has left bytes for the device to the next
	// one. It returns the previous value.
	SwapUndelivered func(bool) bool
}

// Store implements streamport.Store for one attachment. It is safe for concurrent use.
type Store struct {
	config     Config
	attachment *local.Attachment

	mu        sync.Mutex // also held while a record is written, so that an older one cannot replace a newer one
	previous  *previous  // what the next Use continues; nil if it is a new one
	use       *use.Use   // the current Use, or nil
	suspended *use.Use   // the Use for the next process, or nil
	guarded   map[*entry]struct{}
	leaving   []*entry // the clients that were handed over
	hasUnread bool     // one of them has left bytes in its socket
}

// entry is a client in the file store.
type entry struct {
	name, address string
	memory        *os.File
	left          record.Final // set by HandOver
}

// New returns a Store.
func New(c Config) *Store {
	return &Store{config: c, attachment: c.Attachment, guarded: map[*entry]struct{}{}}
}

// StartUse implements streamport.Store.
func (s *Store) StartUse(ctx context.Context, workers *sync.WaitGroup, spec local.UseSpec, interrupt func() bool) *use.Use {
	s.mu.Lock()
	from := s.previous
	s.previous = nil
	spec.Options.SurvivesRestart = s.suspended == nil // a waiting client may still get its turn while the process exits
	s.mu.Unlock()

	spec.Options.IsKept = sync.OnceValue(func() bool { return !tty.IsAbsent(s.config.Files) && interrupt() })
	spec.Options.OnChange = s.save
	spec.Options.StartsInLongWait = from != nil && from.record.IsInLongWait

	var started *use.Use
	spec.Prepare = func(u *use.Use) {
		started = u
		if from != nil {
			s.continueUse(u, from)
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		s.use = u
	}

	ended := spec.Ended
	spec.Ended = func(err error) {
		s.mu.Lock()
		s.use = nil
		if started.IsSuspended() {
			s.suspended = started
		}
		s.mu.Unlock()
		ended(err)
	}
	return s.attachment.StartUse(ctx, workers, spec)
}

// Guard implements streamport.Store.
func (s *Store) Guard(c *sockport.Conn) (stop func()) {
	if c.HasSentData() {
		return func() {}
	}

	stopped := make(chan struct{})
	var guarding sync.WaitGroup
	guarding.Go(func() {
		e := s.keep(c)
		if e == nil {
			return
		}
		defer s.drop(e)

		s.mu.Lock()
		s.guarded[e] = struct{}{}
		s.mu.Unlock()
		s.save()

		select {
		case <-c.FirstData():
		case <-stopped:
		}
	})
	return func() {
		close(stopped)
		guarding.Wait()
	}
}

// HandOver implements streamport.Store.
func (s *Store) HandOver(c *sockport.Conn) {
	e := s.keep(c)
	if e == nil {
		return
	}

	n, written := c.Unread()
	e.left = record.Final{StoppedAt: new(record.MomentOf(written)), UnreadDate: record.DateOf(written)}
	c.NoteHandedOver()

	s.mu.Lock()
	defer s.mu.Unlock()
	s.leaving = append(s.leaving, e)
	s.hasUnread = s.hasUnread || n > 0
}

// Leave implements streamport.Store. The first client's record holds the Use, which a group shares.
func (s *Store) Leave() {
	s.mu.Lock()
	defer s.mu.Unlock()
	u := s.suspended
	if u == nil {
		return
	}

	queued, acknowledged := u.Link().Offsets()
	s.config.SwapUndelivered(s.hasUnread || acknowledged < queued)

	for i, e := range s.leaving {
		r := s.recordOf(e, u)
		r.Left = &e.left
		if i == 0 {
			r.Left.Totals = s.attachment.Totals()
			r.Left.Totals.Add(u.View().Totals)
			r.Left.Use = u.Save()
		}

		s.write(e, r)
		_ = e.memory.Close()
		s.config.Slots.release()
		s.attachment.Log.Info("client is kept for the next process", "address", e.address, "session", r.Session)
	}
	s.suspended = nil
	s.leaving = nil
	s.hasUnread = false
}

// keep puts a client into the file store, with an empty record. It returns nil if that fails.
func (s *Store) keep(c *sockport.Conn) *entry {
	e := &entry{name: PrefixOf(s.attachment) + rand.Text(), address: c.RemoteAddr().String()}
	c.NoteDuplicate()
	err := s.config.Slots.acquire()
	if err == nil {
		if e.memory, err = keepWithMemory(s.config.Files, e.name, c); err == nil {
			return e
		}
		s.config.Slots.release()
	}

	if !c.IsClosed() {
		s.attachment.Log.Info("client will not survive a restart of the agent", "address", e.address, "err", err)
	}
	return nil
}

func keepWithMemory(files Files, name string, socket syscall.Conn) (*os.File, error) {
	memory, err := record.NewMemory()
	if err != nil {
		return nil, err
	}
	if err := files.Keep(name, socket, memory); err != nil {
		_ = memory.Close()
		return nil, err
	}
	return memory, nil
}

// drop removes a guarded client from the file store.
func (s *Store) drop(e *entry) {
	s.mu.Lock()
	delete(s.guarded, e)
	s.mu.Unlock()

	_ = e.memory.Close()
	remove(s.config.Files, e.name, s.attachment.Log)
	s.config.Slots.release()
}

// save writes the current state to the records of the guarded clients.
func (s *Store) save() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.use == nil {
		return
	}
	for e := range s.guarded {
		s.write(e, s.recordOf(e, s.use))
	}
}

func (s *Store) recordOf(e *entry, u *use.Use) record.Record {
	a := s.attachment
	return record.Record{
		Device: a.Spec.Device, Client: e.address, InUse: true, Kicked: a.Memory.Right.IsKicked(),
		Session: u.Link().ID, IsInLongWait: u.View().IsInLongWait,
	}
}

func (s *Store) write(e *entry, r record.Record) {
	if err := r.Write(e.memory); err != nil {
		s.attachment.Log.Warn("state could not be saved; a restart of the agent will lose bytes", "err", err)
	}
}
