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
	// Resolve is as in use.Config. Required.
	Resolve func(ctx context.Context, query string) (use.Target, error)
	// Opened is as in use.Config. Default: nothing is called.
	Opened func(query string, target use.Target)
	// Watch is as in use.Config. Default: no signals, only retries with growing pauses.
	Watch func() (changes <-chan struct{}, stop func())
	// Dial is as in use.Config. Required.
	Dial func(ctx context.Context, owner identity.NodeID) (net.Conn, error)
	// Report is as in use.Config. Default: nothing is called.
	Report func(use.Incident)
	// Agent is for a program that is not the agent: the agent finds the devices and dials
	// their nodes. Then the five fields above, Hold and Window have no effect. Default: nil.
	Agent *client.Client
	// Query is for a program with Agent that decides itself which stick a name means. It
	// returns what to ask the agent for, such as NAME@NODE. It is called before each attempt
	// to reach the device of an attachment. After an error the application waits, as for a
	// device that is away. Default: the attachment's device as it is.
	Query func(ctx context.Context, device string) (string, error)
	// Observe may replace the Resolve and Dial with which an application of an attachment uses
	// its device. where is the attachment's path or address. Default: they stay.
	Observe func(where, device string, config use.Config) use.Config
	// Devpts returns the absolute path of the devpts in which to make the terminal for a
	// link, "" for /dev/pts. Default: always /dev/pts.
	Devpts func(link string) string
	// Hold is how long an application does not notice an outage, before it is hung up. It
	// counts until the owner sends the hold time of the device's rule. Default 15 s.
	Hold time.Duration
	// Window is how many bytes a session keeps in each direction. Default
	// session.DefaultWindow.
	Window int
	// Files keeps terminals and sessions of PTY attachments over a restart of this process.
	// Default: none; then applications are hung up when Run ends.
	Files FileStore
	// Memory is what OnMemory last got in an earlier process. Default: nothing is known.
	Memory Memory
	// OnMemory is called when the Memory changes, to store it. Default: nothing is called.
	OnMemory func(Memory)
	// Logger. Default: discard.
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
