package attach

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"syscall"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/identity"
)

// Config configures an Attacher.
type Config struct {
	// Resolve finds a device by name; see use.Config. Required.
	Resolve func(ctx context.Context, query string) (use.Target, error)
	// Opened is called when a session begins; see use.Config. Default: nothing is called.
	Opened func(query string, target use.Target)
	// Watch signals when Resolve or Dial may have a different result; see use.Config. Default: there are
	// no signals, and failed attempts are retried with growing pauses.
	Watch func() (changes <-chan struct{}, stop func())
	// Dial opens a stream to a device's owner; see use.Config. Required.
	Dial func(ctx context.Context, owner identity.NodeID) (net.Conn, error)
	// Report is called for each outage, hang-up and gap; see use.Config. Default: nothing is called.
	Report func(use.Incident)
	// Agent is for a process other than the agent. If it is set, the agent finds the devices and
	// connects to their owners. The five fields above, Hold and Window then have no effect. Default:
	// nil.
	Agent *client.Client
	// Query lets a process that uses Agent decide which device a name refers to. It returns the name to
	// request from the agent, such as NAME@NODE. It is called before each attempt to reach an
	// attachment's device. If it fails, the program waits as it would for an unavailable device.
	// Default: the attachment's device name is used unchanged.
	Query func(ctx context.Context, device string) (string, error)
	// Observe may replace the Resolve and Dial functions through which an attachment's program reaches
	// its device. where is the attachment's path or address. Default: config is used unchanged.
	Observe func(where, device string, config use.Config) use.Config
	// Devpts returns the absolute path of the devpts mount in which to create the terminal for a link,
	// or "" for /dev/pts. Default: always /dev/pts.
	Devpts func(link string) string
	// Hold is how long an outage is hidden from a program before the program is hung up. It applies
	// until the owner sends the hold time from the device's rule. Default 15 s.
	Hold time.Duration
	// Window is how many bytes a session keeps in each direction. Default
	// session.DefaultWindow.
	Window int
	// Files keeps terminals, the clients of raw TCP ports and UNIX sockets, and their sessions across a restart of this
	// process. Default: nil, so programs are hung up when Run ends.
	Files FileStore
	// Memory is the value that an earlier process last passed to OnMemory. Default: empty.
	Memory Memory
	// OnMemory is called whenever the Memory changes, so that the caller can store it. Default: nothing
	// is called.
	OnMemory func(Memory)
	// Logger receives the log messages. Default: they are discarded.
	Logger *slog.Logger
}

func (c Config) withDefaults() Config {
	if c.Resolve == nil {
		c.Resolve = func(_ context.Context, query string) (use.Target, error) {
			return use.Target{}, fmt.Errorf("resolve %q: no registry", query)
		}
	}
	if c.Opened == nil {
		c.Opened = func(string, use.Target) {}
	}
	if c.Report == nil {
		c.Report = func(use.Incident) {}
	}
	if c.Watch == nil {
		c.Watch = func() (<-chan struct{}, func()) { return nil, func() {} }
	}
	if c.Dial == nil {
		c.Dial = func(context.Context, identity.NodeID) (net.Conn, error) {
			return nil, errors.New("no mesh")
		}
	}
	if c.Query == nil {
		c.Query = func(_ context.Context, device string) (string, error) { return device, nil }
	}
	if c.Observe == nil {
		c.Observe = func(_, _ string, config use.Config) use.Config { return config }
	}
	if c.Devpts == nil {
		c.Devpts = func(string) string { return "" }
	}

	if c.Hold <= 0 {
		c.Hold = session.DefaultHold
	}
	if c.Window <= 0 {
		c.Window = session.DefaultWindow
	}

	if c.OnMemory == nil {
		c.OnMemory = func(Memory) {}
	}
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	return c
}

// FileStore keeps files open for the next process. It is the file descriptor store of a service manager,
// or of package handover. Names are ASCII without colons, and at most 255 bytes long. A FileStore is
// safe for concurrent use.
type FileStore interface {
	// Names returns the names under which earlier processes stored files that Take has not returned yet.
	Names() []string
	// Take returns the files stored under a name, or nil if there are none. It returns them only once,
	// and the caller must close them. The store keeps its own copies.
	Take(name string) []*os.File
	// Keep adds copies of files under a name.
	Keep(name string, files ...syscall.Conn) error
	// Drop closes and removes all files under a name.
	Drop(name string) error
}
