package tests

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

// membershipFixture starts agents whose secret files and state directories persist across restarts.
type membershipFixture struct {
	t       *testing.T
	network *lab.Network
	dir     string
	admins  []string
	// programs overrides the binary per host. The default is lab.Program.
	programs map[string]string
}

// start starts a host's agent, reusing its state and secret file if they exist.
func (b *membershipFixture) start(name, secret string, more lab.Settings) *lab.Agent {
	b.t.Helper()
	dir := filepath.Join(b.dir, name)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		b.t.Fatal(err)
	}
	text, err := os.ReadFile(secret)
	if _, statErr := os.Stat(b.secret(name)); errors.Is(statErr, os.ErrNotExist) && err == nil {
		err = os.WriteFile(b.secret(name), text, 0o600)
	}
	if err != nil {
		b.t.Fatal(err)
	}

	settings := lab.Settings{
		"node":    lab.Settings{"name": name, "state_dir": filepath.Join(dir, "state")},
		"cluster": lab.Settings{"secret_file": b.secret(name), "admins": b.admins},
	}
	if name != "third" {
		settings["cluster"].(lab.Settings)["join"] = []string{b.network.Host("third").Addr.String()}
	}
	for key, value := range more {
		settings[key] = value
	}

	program := b.programs[name]
	if program == "" {
		program = lab.Program(b.t)
	}
	return lab.StartAgentBy(b.t, program, b.network.Host(name), name, b.secret(name), settings)
}

func (b *membershipFixture) secret(name string) string {
	return filepath.Join(b.dir, name, "cluster.secret")
}

// TestRotateAndRemove rotates the cluster secret without interrupting a session. A member that was offline must
// get the new secret, but a new host with the old secret must be refused. The test then removes a member, which
// must lose its session and miss the next rotation.
func TestRotateAndRemove(t *testing.T) {
	t.Parallel()
	b := &membershipFixture{t: t, network: lab.NewNetwork(t, "third", "edge", "consumer", "shed", "thief"), dir: t.TempDir()}
	secret, device := lab.NewSecret(t), lab.NewTTY(t)
	third := b.start("third", secret, nil)
	status, err := third.Client().Status(t.Context())
	if err != nil {
		t.Fatal(err)
	}

	third.Stop()
	b.admins = []string{status.ID.String()}
	third = b.start("third", secret, nil)
	edge := b.start("edge", secret, lab.Settings{"devices": lab.Device("garage-stick", device.Path)})
	consumer := b.start("consumer", secret, nil)
	shed := b.start("shed", secret, nil)
	consumer.WaitDevice("garage-stick")
	waitMembers(t, third, 4)
	shed.Stop()
	waitMembers(t, third, 3)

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
		wantKey(t, b.secret(name), 2)
		wantKey(t, b.secret(name)+identity.PreviousSuffix, 1)
	}

	if _, err := edge.Run("secret", "rotate"); err == nil || !strings.Contains(err.Error(), "not in cluster.admins") {
		t.Errorf("secret rotate on a non-admin = %v, want an error about cluster.admins", err)
	}

	thief := b.start("thief", secret, nil)
	waitProblem(t, thief, "this member's secret is 1 rotation old")
	shed = b.start("shed", secret, nil)
	waitMembers(t, third, 4)
	wait.For(t, "the one that was away to have the new secret", func() error {
		have, err := identity.ReadSecretFile(b.secret("shed"))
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
	waitMembers(t, third, 3)
	waitMembers(t, edge, 3)
	waitMembers(t, shed, 3)
	waitProblem(t, consumer, "removed from the cluster")
	if out := shed.MustRun("nodes"); !strings.Contains(out, "removed") {
		t.Errorf("nodes does not list the consumer as removed:\n%s", out)
	}

	if out := third.MustRun("secret", "rotate", "--drop-old"); !strings.Contains(out, "key 3 is in use on 3 members; offline members need key 3 or") {
		t.Errorf("secret rotate --drop-old must report key 3 on 3 members and warn about offline ones, got:\n%s", out)
	}
	if out := third.MustRun("status", "--verbose"); !strings.Contains(out, "3 in use") {
		t.Errorf("status does not show the key:\n%s", out)
	}
	wantKey(t, b.secret("consumer"), 2)
	wantKey(t, b.secret("shed"), 3)
}

func sessionsOf(t *testing.T, a *lab.Agent) []client.Session {
	t.Helper()
	all, err := a.Client().Sessions(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return all
}

func wantKey(t *testing.T, path string, number uint32) {
	t.Helper()
	have, err := identity.ReadSecretFile(path)
	if err != nil || have.KeyNumber != number {
		t.Errorf("%s has key %d (%v), want %d", path, have.KeyNumber, err, number)
	}
}

func waitMembers(t *testing.T, a *lab.Agent, members int) {
	t.Helper()
	wait.For(t, fmt.Sprintf("%s to see %d members", a.Name, members), func() error {
		status, err := a.Client().Status(t.Context())
		if err == nil && status.Members != members {
			err = fmt.Errorf("it sees %d", status.Members)
		}
		return err
	})
}

func waitProblem(t *testing.T, a *lab.Agent, text string) {
	t.Helper()
	wait.For(t, fmt.Sprintf("status on %s to say %q", a.Name, text), func() error {
		status, err := a.Client().Status(t.Context())
		if all := strings.Join(status.Problems, "\n"); err == nil && !strings.Contains(all, text) {
			err = fmt.Errorf("it says %q", all)
		}
		return err
	})
}
