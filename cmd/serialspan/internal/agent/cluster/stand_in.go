package cluster

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/state"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/control"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
)

const (
	// setAsideFile is where identity.Load and GiveUpIdentity put the identity that a host no longer uses.
	setAsideFile = "identity.from-another-machine"
	// standInFile records the identity that was created to replace the one in setAsideFile.
	standInFile = "stand-in.json"
	// standInVersion is the version of standInFile. A file with a different version is ignored.
	standInVersion = 1
)

type savedStandIn struct {
	Version int             `json:"version"`
	NodeID  identity.NodeID `json:"node_id,omitzero"` // zero if no identity is a stand-in
}

// standIn tracks whether this host created its identity to replace one that came from a different system. The
// state directory is then either a restored backup or a clone, and only the operator knows which. It is safe for
// concurrent use.
type standIn struct {
	file       *state.File[savedStandIn]
	path       string             // the path of setAsideFile
	former     *identity.Identity // the identity in that file; nil if this host is not a stand-in
	isRestored atomic.Bool        // the agent will use the former identity after its restart
}

func openStandIn(store *mesh.Store, log *slog.Logger) *standIn {
	s := &standIn{
		file: state.Open[savedStandIn](store.Dir(), standInFile, "this host cannot restore the identity from its backup", log),
		path: filepath.Join(store.Dir(), setAsideFile),
	}
	self, origin := store.Identity()
	record := savedStandIn{Version: standInVersion, NodeID: self.ID()}
	if origin == identity.Replaced {
		_ = s.file.Put(record) // the status reports a failure, and the write is tried again
	}
	if s.file.Get() == record {
		content, _ := os.ReadFile(s.path) // the operator may have deleted the file
		s.former, _, _ = identity.ParseFile(content, "")
	}
	return s
}

// clearIfFormerIsOnline clears the record if a peer is using the former identity. That proves that this host is
// a clone, so it is an ordinary member from its next start.
func (s *standIn) clearIfFormerIsOnline(peers []identity.NodeID) {
	if s.former != nil && slices.Contains(peers, s.former.ID()) {
		_ = s.file.Put(savedStandIn{Version: standInVersion}) // the status reports a failure, and the write is tried again
	}
}

// canRestore reports whether the former identity can be restored: its file exists, and nobody has removed it
// from the cluster.
func (s *standIn) canRestore(m *mesh.Mesh) bool {
	if s.former == nil {
		return false
	}
	_, err := os.Stat(s.path)
	return err == nil && !slices.ContainsFunc(m.Removals(), func(r mesh.Removal) bool { return r.ID == s.former.ID() })
}

// standInProblems returns a problem if this host is not using the identity that came with its state directory.
func (c *Cluster) standInProblems() []problem.Problem {
	s, self := c.standIn, c.Mesh.Self()
	p := problem.Problem{
		Code:   problem.IdentityReplaced,
		Object: "identity",
		Cause:  "the state directory came from another host, so this host created a new identity, " + self.String(),
	}
	switch _, origin := c.Store.Identity(); {
	case s.isRestored.Load():
		p.Cause = "this host has restored the identity " + s.former.ID().Short()
		p.Next = "restart the agent, and then: serialspan nodes remove " + self.String() + " --keep-secret"
	case s.canRestore(c.Mesh):
		p.Next = fmt.Sprintf("to become member %s again after restoring a backup: serialspan accept --board, "+
			"and then serialspan nodes remove %s --keep-secret, or to remain a separate member: delete %s",
			s.former.ID().Short(), self, s.path)
		p.Actions = []problem.Action{control.AcceptBoardAction()} // offer no removal, because a host cannot remove itself
	case origin == identity.Replaced:
		p.Next = "update any allow lists that contain the old NodeID"
	default:
		return nil
	}
	return []problem.Problem{p}
}

// SpareFormer replaces any advice to remove this host's former identity, because a removed identity can never be
// restored. It modifies the slice all in place, and returns it.
func (c *Cluster) SpareFormer(all []problem.Problem) []problem.Problem {
	s := c.standIn
	if !s.isRestored.Load() && !s.canRestore(c.Mesh) {
		return all
	}
	for i, p := range all {
		if slices.Contains(p.Actions, control.RemoveNodeAction(s.former.ID())) {
			all[i].Actions = []problem.Action{control.AcceptBoardAction()}
			all[i].Next = "to become member " + s.former.ID().Short() + " again after restoring a backup: serialspan accept --board"
		}
	}
	return all
}

// FormerIdentity returns the identity that this host can restore, or has restored for its next start. It returns
// zero if there is none.
func (c *Cluster) FormerIdentity() identity.NodeID {
	if s := c.standIn; s.isRestored.Load() || s.canRestore(c.Mesh) {
		return s.former.ID()
	}
	return identity.NodeID{}
}

// TakeIdentityBack implements control.Cluster.
func (c *Cluster) TakeIdentityBack(ctx context.Context) (stoodIn identity.NodeID, err error) {
	s := c.standIn
	switch {
	case c.IsSeparated():
		return stoodIn, nil
	case s.isRestored.Load():
		return c.Mesh.Self(), nil
	case !s.canRestore(c.Mesh):
		return stoodIn, nil
	}

	c.AwaitStart(ctx) // the original may be running, although this host has not heard from it yet
	if err := ctx.Err(); err != nil {
		return stoodIn, err
	}
	former := s.former.ID()
	if slices.ContainsFunc(c.Mesh.Members(), func(m mesh.Member) bool { return m.ID == former && m.State == mesh.Alive }) {
		return stoodIn, client.Errorf(client.Refused, "if this host replaces that one, switch the other host off and wait 30 seconds",
			"accept board: another host is running as member %s (%s)", c.NameOf(former), former.Short())
	}

	if err := c.Store.SetNextIdentity(s.former); err != nil {
		return stoodIn, problem.Advise(fmt.Errorf("accept board: %w", err), "free up space or repair the disk")
	}

	s.isRestored.Store(true)
	_ = os.Remove(s.path) // a leftover file is harmless, because standInFile does not name the restored identity
	c.Changes.Notify()
	c.log.Info("identity taken back, the agent is that member after its restart", "node", former.String())
	return c.Mesh.Self(), nil
}
