package security

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/tests/internal/clusters"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestRotateAndRemove rotates the cluster secret without interrupting a session. A member that was offline must
// get the new secret, but a new host with the old secret must be refused. The test then removes a member, which
// must lose its session and miss the next rotation.
func TestRotateAndRemove(t *testing.T) {
	t.Parallel()
	b := &clusters.Membership{T: t, Network: lab.NewNetwork(t, "third", "edge", "consumer", "shed", "thief"), Dir: t.TempDir()}
	secret, device := lab.NewSecret(t), lab.NewTTY(t)
	third := b.Start("third", secret, nil)
	status, err := third.Client().Status(t.Context())
	if err != nil {
		t.Fatal(err)
	}

	third.Stop()
	b.Admins = []string{status.ID.String()}
	third = b.Start("third", secret, nil)
	edge := b.Start("edge", secret, lab.Settings{"devices": lab.Device("garage-stick", device.Path)})
	consumer := b.Start("consumer", secret, nil)
	shed := b.Start("shed", secret, nil)
	consumer.WaitDevice("garage-stick")
	observe.WaitMembers(t, third, 4)
	shed.Stop()
	observe.WaitMembers(t, third, 3)

	link := filepath.Join(consumer.Dir, "stick")
	consumer.MustRun("attach", "garage-stick", "--pty", link)
	app := lab.OpenTTY(t, link)
	consumer.WaitAttachment(link, client.AttachmentConnected)

	rotated := make(chan string, 1)
	go func() {
		out, err := third.Run("secret", "rotate")
		if err != nil {
			out += err.Error()
		}
		rotated <- out
	}()
	var out string
	for out == "" {
		lab.Exchange(t, app, device, 64<<10)
		select {
		case out = <-rotated:
		default:
		}
	}

	for _, line := range []string{"distributing key 2 to the members", "edge has it", "consumer has it", "shed does not have it: away", "key 2 is in use on 3 members"} {
		if !strings.Contains(out, line) {
			t.Errorf("secret rotate does not say %q:\n%s", line, out)
		}
	}
	lab.Exchange(t, app, device, 64<<10)
	for _, s := range sessionsOf(t, consumer) {
		if s.Resumed > 0 || s.Gaps > 0 {
			t.Errorf("the session has %d resumes and %d gaps after the rotation, want none", s.Resumed, s.Gaps)
		}
	}
	for _, name := range []string{"third", "edge", "consumer"} {
		observe.WantKey(t, b.Secret(name), 2)
		observe.WantKey(t, b.Secret(name)+identity.PreviousSuffix, 1)
	}

	if _, err := edge.Run("secret", "rotate"); err == nil || !strings.Contains(err.Error(), "not in cluster.admins") {
		t.Errorf("secret rotate on a non-admin = %v, want an error about cluster.admins", err)
	}

	thief := b.Start("thief", secret, nil)
	observe.WaitProblem(t, thief, "this member's secret is 1 rotation old")
	shed = b.Start("shed", secret, nil)
	observe.WaitMembers(t, third, 4)
	wait.For(t, "the one that was away to have the new secret", func() error {
		have, err := identity.ReadSecretFile(b.Secret("shed"))
		if err == nil && have.KeyNumber != 2 {
			err = fmt.Errorf("it has key %d", have.KeyNumber)
		}
		return err
	})

	var removal client.RemovalAnswer
	if err := json.Unmarshal([]byte(third.MustRun("nodes", "remove", "consumer", "--yes", "--json")), &removal); err != nil {
		t.Fatal(err)
	}
	if removal.Node != "consumer" {
		t.Errorf("removed host = %q, want consumer", removal.Node)
	}
	if !removal.Everywhere {
		t.Errorf("removal = %+v, want Everywhere to be set", removal)
	}
	if !removal.RotateSecret {
		t.Errorf("removal = %+v, want RotateSecret to be set", removal)
	}
	if !strings.Contains(strings.Join(removal.Notes, "\n"), "serialspan secret rotate") {
		t.Errorf("removal notes = %q, want advice to rotate the secret", removal.Notes)
	}

	// The removal ends the session before the hold of 15 s is over.
	wait.Within(t, "the attachment to end with the reason", 10*time.Second, func() error {
		all, err := consumer.Client().Attachments(t.Context())
		if err == nil && (len(all) != 1 || !strings.Contains(all[0].Error, "host was removed from the cluster")) {
			err = fmt.Errorf("attachments: %+v", all)
		}
		return err
	})
	observe.WaitMembers(t, third, 3)
	observe.WaitMembers(t, edge, 3)
	observe.WaitMembers(t, shed, 3)
	observe.WaitProblem(t, consumer, "removed from the cluster")
	if out := shed.MustRun("nodes"); !strings.Contains(out, "removed") {
		t.Errorf("nodes does not list the consumer as removed:\n%s", out)
	}

	if out := third.MustRun("secret", "rotate", "--drop-old"); !strings.Contains(out, "key 3 is in use on 3 members; offline members need key 3 or") {
		t.Errorf("secret rotate --drop-old must report key 3 on 3 members and warn about offline ones, got:\n%s", out)
	}
	if out := third.MustRun("status", "--verbose"); !strings.Contains(out, "3 in use") {
		t.Errorf("status does not show the key:\n%s", out)
	}
	observe.WantKey(t, b.Secret("consumer"), 2)
	observe.WantKey(t, b.Secret("shed"), 3)
}

func sessionsOf(t *testing.T, a *lab.Agent) []client.Session {
	t.Helper()
	all, err := a.Client().Sessions(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return all
}
