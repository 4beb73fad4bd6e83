//go:build !portable

package attach

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"

	"github.com/serialspan/serialspan/bridge/attach/internal/clientstore"
	"github.com/serialspan/serialspan/bridge/attach/internal/local"
	"github.com/serialspan/serialspan/bridge/attach/internal/ptyport"
	"github.com/serialspan/serialspan/bridge/attach/internal/sockport"
	"github.com/serialspan/serialspan/bridge/attach/internal/streamport"
	"github.com/serialspan/serialspan/bridge/attach/internal/tty"
	"github.com/serialspan/serialspan/bridge/attach/internal/unixsocket"
	"github.com/serialspan/serialspan/bridge/attach/internal/usbport"
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/incident"
	"github.com/serialspan/serialspan/bridge/internal/kernel/pty"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry/naming"
)

// system implements the kinds of attachments that need Linux: PTYs, virtual USB sticks and UNIX sockets.
// No other file of this package imports their packages. Attacher.mu guards it.
type system struct {
	config     *Config
	memory     *remembered
	usb        *usbport.Kernel
	slots      *clientstore.Slots
	staleLinks []staleLink
}

// staleLink is a link that a killed process left behind, and that this process could not remove.
type staleLink struct {
	path, node string
	err        error
}

// newSystem returns a system. terminals returns the current number of terminals.
func newSystem(config *Config, memory *remembered, terminals func() int) system {
	return system{config: config, memory: memory, usb: usbport.RealKernel(), slots: &clientstore.Slots{Terminals: terminals}}
}

// HasPTYs is true if this system supports attachments at a path: PTYs, virtual USB sticks and UNIX sockets.
const HasPTYs = true

// check returns nil, because Linux supports every kind of attachment.
func (s *system) check(client.AttachmentSpec) error { return nil }

// newTerminal returns the local.Side for a PTY or a virtual USB stick.
func (s *system) newTerminal(a *local.Attachment, by Requester) local.Side {
	t := &tty.Terminal{
		Attachment: a, Store: s.config.Files,
		Link: func() pty.Link { return s.link(a.Spec, by) },
		NoteLink: func(l pty.Link, target string) {
			s.memory.noteLink(l.Path, MadeLink{Node: target, User: l.User, Groups: l.Groups})
		},
		NoteIdle: func() { s.noteIdle(a.Spec.Where()) },
	}
	if a.Spec.Kind() == client.KindUSB {
		return usbport.New(t, s.usb)
	}
	return ptyport.New(t)
}

// keepClients makes the raw clients of a port survive a restart, if there is a store.
func (s *system) keepClients(p *streamport.Port, a *local.Attachment) {
	if s.config.Files == nil || !clientstore.IsFor(a.Spec) {
		return
	}
	p.Store = clientstore.New(clientstore.Config{
		Attachment: a, Files: s.config.Files, Slots: s.slots,
		SwapUndelivered: func(is bool) bool { return s.memory.swapUndelivered(a.ID, is) },
	})
}

// unixSocket returns a function that creates the listening socket of a UNIX socket attachment.
func (s *system) unixSocket(spec client.AttachmentSpec, by Requester) sockport.Open {
	return func(context.Context) (net.Listener, error) { return unixsocket.Listen(s.link(spec, by), spec.File()) }
}

// link returns the pty.Link for an attachment's path, with the permissions of the user who requested it.
func (s *system) link(spec client.AttachmentSpec, by Requester) pty.Link {
	return pty.Link{Path: spec.Where(), User: by.User, Groups: by.Groups, MakeDirs: by.MakeDirs, Devpts: s.config.Devpts(spec.Where())}
}

// cleanUp removes the links, terminals and clients that an earlier process left behind, unless an attachment
// takes them over. It must run before the first terminal is created, because a new terminal could get
// the number or path of an old one.
func (s *system) cleanUp(all map[string]*attachment) {
	s.usb.RemoveStale()

	var stored []string
	if s.config.Files != nil {
		stored = s.config.Files.Names()
	}

	paths, names := map[string]bool{}, map[string]bool{}
	var clientPrefixes []string
	for _, t := range all {
		if clientstore.IsFor(t.Spec) {
			clientPrefixes = append(clientPrefixes, clientstore.PrefixOf(t.Attachment))
		}
		if !isTerminal(t.Spec) {
			continue
		}
		name := tty.Name(t.Spec)
		paths[t.Spec.Where()] = true
		names[name] = true
		if !slices.Contains(stored, name) {
			s.countLostTerminal(t)
			// If this fails, setting up the attachment fails too, and its status shows the cause.
			_ = s.link(t.Spec, t.requester).RemoveStale("")
		}
	}

	for path, made := range s.memory.links() {
		if !paths[path] {
			s.removeLink(path, made)
		}
	}

	for _, name := range stored {
		hasPrefix := func(prefix string) bool { return strings.HasPrefix(name, prefix) }
		switch {
		case names[name], slices.ContainsFunc(clientPrefixes, hasPrefix):
		case hasPrefix(clientstore.Prefix):
			clientstore.Release(s.config.Files, name, s.config.Logger)
		case hasPrefix(tty.Prefix):
			s.release(name)
		}
	}
}

// noteIdle records that this process has left a closed and empty PTY in the store. While a keeper holds the PTY, a
// program can still write to it, so the keeper must decide; see RemoveIdleLink.
func (s *system) noteIdle(path string) {
	if store, ok := s.config.Files.(interface{ HasKeeper() bool }); !ok || !store.HasKeeper() {
		s.memory.noteIdle(path)
	}
}

// RemoveIdleLink is for a process that is about to close the last copies of files that an Attacher has stored under
// one name. If they belong to a closed and empty PTY, and the Attacher has stopped cleanly, it removes the PTY's link.
// The next Attacher then counts no gap. The files stay open.
func RemoveIdleLink(files []*os.File) error { return ptyport.RemoveIdleLink(files) }

// countLostTerminal counts a gap if the attachment's previous terminal was neither handed over, nor closed cleanly, nor
// known to be idle. Call it before the stale link is removed, which is the only sign of the loss.
func (s *system) countLostTerminal(t *attachment) {
	made, hadTerminal := s.memory.links()[t.Spec.Where()]
	if !hadTerminal || made.IsIdle {
		return
	}

	store, canStall := s.config.Files.(interface{ HasMissedFiles() bool })
	target, err := os.Readlink(t.Spec.Where())
	isLinkLeft := err == nil && target == made.Node
	var why string
	switch {
	case canStall && store.HasMissedFiles(): // a program can keep writing to that terminal, and nothing reads it
		why = "its previous port stayed with a keeper that did not respond"
	case isLinkLeft && s.config.Files != nil: // a clean stop also leaves the link, and "systemctl stop" then empties the store
		why = "its port was not kept open while the agent was not running"
	case isLinkLeft: // closed programs may have had data queued, and get no hang-up
		why = "the agent crashed, and its port was not kept open"
	default:
		return
	}

	t.Count(use.Totals{Gaps: 1})
	t.Report(incident.Lost(incident.Both, 0, why))
}

// removeLink removes a link that a killed process has left.
func (s *system) removeLink(path string, made MadeLink) {
	if err := (pty.Link{Path: path, User: made.User, Groups: made.Groups}).RemoveStale(made.Node); err != nil {
		s.config.Logger.Warn("could not remove the link left by an earlier process; remove it, since it may point to another program's terminal",
			"path", path, "err", err)
		s.staleLinks = append(s.staleLinks, staleLink{path, made.Node, err})
	}
	s.memory.forgetLink(path)
}

// release closes a stored terminal whose attachment does not exist any more, and removes its link.
func (s *system) release(name string) {
	var path string
	var err error
	if files := s.config.Files.Take(name); strings.HasPrefix(name, tty.StickPrefix) {
		path, err = usbport.Release(files, s.usb)
	} else {
		path, err = ptyport.Release(files, s.config.Devpts)
	}
	if err = errors.Join(err, s.config.Files.Drop(name)); err != nil {
		s.config.Logger.Warn("could not clean up the terminal of a removed attachment", "path", path, "err", err)
		return
	}
	s.config.Logger.Info("closed the terminal of a removed attachment", "path", path)
}

// problems returns a problem for each stale link that still exists.
func (s *system) problems(attachments map[string]*attachment) (all []problem.Problem) {
	for _, l := range s.staleLinks {
		if node, _ := os.Readlink(l.path); node == l.node && attachments[l.path] == nil {
			all = append(all, problem.Problem{
				Code:   problem.AttachmentStaleLink,
				Object: "link " + l.path,
				Cause:  fmt.Sprintf("it was left behind by a killed agent, and it may point to another program's terminal: %v", l.err),
				Next:   "remove it: rm " + naming.ShellWord(l.path),
			})
		}
	}
	return all
}
