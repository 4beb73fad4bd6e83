package clientstore

import (
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/attach/internal/record"
	"github.com/serialspan/serialspan/bridge/attach/internal/sockport"
	"github.com/serialspan/serialspan/bridge/internal/incident"
	"github.com/serialspan/serialspan/bridge/internal/stream/age"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/system"
)

// previous is the Use of the previous process.
type previous struct {
	record  record.Record
	saved   *use.Saved       // nil if the Use cannot be resumed
	writers []*sockport.Conn // the adopted clients that have written
}

// stored is a client that the previous process has left in the file store.
type stored struct {
	conn       net.Conn
	record     record.Record // zero if it is unreadable
	hasWritten bool          // the previous process has read bytes from it
	unread     int           // the number of bytes in its socket
}

func (c stored) isListener() bool { return !c.hasWritten && c.unread == 0 }

// Adopt implements streamport.Store.
func (s *Store) Adopt(readmit func(sockport.Inherited) *sockport.Conn) {
	a := s.attachment
	clients := s.takeAll()
	from := previousOf(clients)
	if from.record.Kicked {
		a.Memory.Right.MarkKicked()
	}
	if from.record.Left != nil {
		a.Count(from.record.Left.Totals)
	}

	// After a crash, nobody knows which bytes are missing. After the hold time, a command would be too late.
	isIntact := func(c stored) bool {
		return from.saved != nil && c.record.Left != nil && pauseOf(c.record.Left) <= from.saved.Hold
	}
	if slices.ContainsFunc(clients, func(c stored) bool { return !c.isListener() && !isIntact(c) }) {
		from.saved = nil
	}

	hasClients := false
	for _, c := range clients {
		if from.saved == nil && !c.isListener() {
			s.hangUp(c)
			continue
		}

		conn := readmit(sockport.Inherited{Conn: c.conn, Address: c.address(), HasWritten: c.hasWritten, Unread: c.unreadStamp(a.Clock)})
		if conn == nil {
			continue
		}
		hasClients = true
		if !c.isListener() {
			from.writers = append(from.writers, conn)
		}
		a.Log.Info("client taken over from the previous process", "address", conn.RemoteAddr().String(), "session", from.record.Session)
	}

	wasUndelivered := s.config.SwapUndelivered(false)
	if hasClients {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.previous = from
		return
	}

	a.Memory.Right.Inherit(from.record.Session)
	if wasUndelivered {
		a.Count(use.Totals{Gaps: 1})
		a.Report(incident.Lost(incident.ToDevice, 0, "its connection did not survive the agent's exit"))
	}
}

// previousOf returns the Use that the clients have shared.
func previousOf(clients []stored) *previous {
	from := new(previous)
	for _, c := range clients {
		if left := c.record.Left; left != nil && left.Use != nil {
			return &previous{record: c.record, saved: left.Use}
		}
		if c.record.InUse {
			from.record = c.record
		}
	}
	return from
}

// continueUse makes u resume or replace the session of the previous process.
func (s *Store) continueUse(u *use.Use, from *previous) {
	if from.saved != nil {
		err := u.Resume(from.saved)
		if err == nil {
			return
		}
		s.attachment.Log.Warn("cannot resume the previous process's session; bytes in flight were lost in both directions",
			"session", from.record.Session, "unknown", true, "err", err)
	}

	for _, c := range from.writers {
		_ = c.Close()
	}
	s.attachment.Count(use.Totals{Gaps: 1})
	if from.record.Session != (session.ID{}) { // otherwise only a takeover can end the old session
		s.attachment.Memory.Right.MarkKicked() // a program that has got the device since the crash keeps it
	}
	u.Replace(from.record.Session)
}

// hangUp disconnects a client that has written, and counts its unread bytes.
func (s *Store) hangUp(c stored) {
	s.attachment.Log.Info("client is disconnected, because its session did not survive the agent's exit", "address", c.address().String())
	s.attachment.CountUnsent(c.unread)
	_ = c.conn.Close()
}

// takeAll removes the attachment's clients from the file store, and returns them.
func (s *Store) takeAll() (clients []stored) {
	prefix := PrefixOf(s.attachment)
	for _, name := range s.config.Files.Names() {
		if !strings.HasPrefix(name, prefix) {
			continue
		}

		c, err := open(s.config.Files.Take(name))
		remove(s.config.Files, name, s.attachment.Log)
		if err != nil {
			s.attachment.Log.Info("could not take over a client of the previous process", "err", err)
			continue
		}
		clients = append(clients, c)
	}
	return clients
}

// open returns the client that the files describe, and closes them. A store may return them in any order.
func open(files []*os.File) (c stored, err error) {
	for _, f := range files {
		if info, err := f.Stat(); err == nil && info.Mode().IsRegular() {
			c.record, _ = record.Read(f)
			_ = f.Truncate(0) // a store that misses the removal must not let a later process resume the session again
		} else if c.conn == nil {
			c.conn, _ = net.FileConn(f)
		}
		_ = f.Close()
	}

	socket, ok := c.conn.(syscall.Conn)
	if !ok {
		return stored{}, errors.New("its socket is missing")
	}
	if c.hasWritten, c.unread, err = inspect(socket); err != nil {
		_ = c.conn.Close()
	}
	return c, err
}

// inspect reads the state of a socket. Package sockport clears SO_LINGER before it reads a client's first byte.
func inspect(socket syscall.Conn) (hasWritten bool, unread int, err error) {
	raw, err := socket.SyscallConn()
	if err != nil {
		return false, 0, err
	}

	closed := raw.Control(func(fd uintptr) {
		var linger *unix.Linger
		if linger, err = unix.GetsockoptLinger(int(fd), unix.SOL_SOCKET, unix.SO_LINGER); err == nil {
			hasWritten = linger.Onoff == 0
			unread, err = unix.IoctlGetInt(int(fd), unix.SIOCINQ)
		}
	})
	return hasWritten, unread, errors.Join(closed, err)
}

// address returns the client's address. If that is unknown, it is one that no "from" list allows.
func (c stored) address() net.Addr {
	if known := c.conn.RemoteAddr(); known != nil {
		return known
	}
	recorded, _ := netip.ParseAddrPort(c.record.Client)
	return net.TCPAddrFromAddrPort(recorded)
}

// unreadStamp returns the stamp of the bytes in the client's socket, which count as written at the stop.
func (c stored) unreadStamp(clock *age.Clock) age.Stamp {
	left := c.record.Left
	if c.isListener() || left == nil || left.StoppedAt == nil {
		return clock.Now()
	}
	return left.StoppedAt.Stamp(clock, left.UnreadDate)
}

// pauseOf returns how long the bytes in a client's socket may have waited in an outage, or for this process.
func pauseOf(left *record.Final) time.Duration {
	if left.StoppedAt == nil {
		return age.Unknown
	}
	return system.SinceBoot() - time.Duration(*left.StoppedAt)
}

// Release disconnects a stored client whose attachment no longer exists.
func Release(files Files, name string, log *slog.Logger) {
	for _, f := range files.Take(name) {
		_ = f.Close()
	}
	remove(files, name, log)
	log.Info("disconnected the client of a removed or changed attachment")
}

func remove(files Files, name string, log *slog.Logger) {
	if err := files.Drop(name); err != nil {
		log.Warn("could not remove the client from the service manager's store", "err", err)
	}
}
