package webui

import (
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestPagePredictsRemoval compares what the dialog says with what happens to the secret.
func TestPagePredictsRemoval(t *testing.T) {
	t.Parallel()
	s := newIngressFixture(t)
	home := s.startHome(lab.Settings{})
	shed, attic, cellar := s.startMember("shed", lab.Settings{}), s.startMember("attic", lab.Settings{}), s.startMember("cellar", lab.Settings{})
	observe.WaitMembers(t, home, 4)
	shedID, cellarID := observe.RunningID(t, shed.Client()), observe.RunningID(t, cellar.Client())
	secretOf := func(a *lab.Agent) string {
		return a.MustRun("secret", "id", "--config", filepath.Join(a.Dir, "serialspan.yaml"))
	}
	first := secretOf(home)

	for _, member := range []*lab.Agent{shed, attic, cellar} {
		member.Stop()
	}
	observe.WaitMembers(t, home, 1)
	do := s.openTab(home)
	do("press Remove host: shed", "see secret will not be rotated, because this host may have missed a rotation", "see may still be admitted on attic, cellar",
		"screenshot remove-unrotated", "enter "+shedID.Short(), "see Removed the host shed", "press Close", "see 1 of 3 hosts online", "focused #main")
	if now := secretOf(home); now != first {
		t.Errorf("the secret has changed from %s to %s", first, now)
	}

	// A member returns while the dialog is open, so the removal would now rotate.
	do("press Remove host: cellar", "see secret will not be rotated")
	attic.Start()
	observe.WaitMembers(t, home, 2)
	do("enter "+cellarID.Short(), "see nothing was done", "press Close")
	nodes, err := home.Client().Nodes(t.Context())
	if err != nil || slices.ContainsFunc(nodes, func(n client.Node) bool { return n.ID == cellarID && n.State == client.NodeRemoved }) {
		t.Fatalf("cellar was removed although the dialog was outdated: %+v, %v", nodes, err)
	}

	kept, err := home.Client().PreviewRemoval(t.Context(), client.RemovalPreviewRequest{Node: "cellar", KeepSecret: true})
	if err != nil || kept.Rotates || !slices.Equal(kept.Admitting, []string{"attic"}) {
		t.Errorf("with --keep-secret, the preview is %+v (%v), want no rotation, and attic", kept, err)
	}

	do("press Remove host: cellar", "see secret will be rotated", "see No member will admit", "screenshot remove-rotated", "enter "+cellarID.Short(), "see Removed the host")
	wait.Until(t, "a new secret on both members", func() bool { return secretOf(home) != first && secretOf(attic) == secretOf(home) })
	observe.WaitMember(t, attic, cellar, "be removed", func(n client.Node) bool { return n.State == client.NodeRemoved })
}

// TestPageNamesDeadInvitation replaces an open invitation, and restarts the agent under another.
func TestPageNamesDeadInvitation(t *testing.T) {
	t.Parallel()
	s := newIngressFixture(t)
	home := s.startHome(lab.Settings{})
	do := s.openTab(home)
	do("press Add a host", "see expires in 15 min")
	for range 3 {
		home.MustRun("invite")
	}
	time.Sleep(2 * time.Second) // longer than the page's refresh
	do("see expires in 15 min")
	home.MustRun("invite")
	do("see no longer valid, because newer ones have replaced it", "lack expires in", "press Close")

	command := do("press Add a host", "see expires in 15 min", "copy command", "screenshot invitation")[0]
	do("press Copy the command", "later 120", "lack expires in 15 min", "see expires in", "focused [data-copy]")

	home.Stop()
	home.Start()
	do("dialog Sign in", "press Cancel", "see no longer valid, because the agent has restarted", "lack expires in", "screenshot invitation-dead")

	join := s.network.Host("shed").Command(t.Context(), home.Program, "join", observe.Invitation.FindString(command), "--dir", t.TempDir())
	out, err := join.CombinedOutput()
	if err == nil {
		t.Errorf("the invitation still works:\n%s", out)
	}
	wantText(t, "join", string(out), "The invitation may be used or expired")
}
