package clusters

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"testing"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

// Membership starts agents whose secret files and state directories persist across restarts.
type Membership struct {
	T       *testing.T
	Network *lab.Network
	Dir     string
	Admins  []string
	// Programs overrides the binary per host. The default is lab.Program.
	Programs map[string]string
}

// Start starts a host's agent, reusing its state and secret file if they exist.
func (b *Membership) Start(name, secret string, more lab.Settings) *lab.Agent {
	b.T.Helper()
	dir := filepath.Join(b.Dir, name)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		b.T.Fatal(err)
	}
	text, err := os.ReadFile(secret)
	if _, statErr := os.Stat(b.Secret(name)); errors.Is(statErr, os.ErrNotExist) && err == nil {
		err = os.WriteFile(b.Secret(name), text, 0o600)
	}
	if err != nil {
		b.T.Fatal(err)
	}

	settings := lab.Settings{
		"node":    lab.Settings{"name": name, "state_dir": filepath.Join(dir, "state")},
		"cluster": lab.Settings{"secret_file": b.Secret(name), "admins": b.Admins},
	}
	if name != "third" {
		settings["cluster"].(lab.Settings)["join"] = []string{b.Network.Host("third").Addr.String()}
	}
	maps.Copy(settings, more)

	program := b.Programs[name]
	if program == "" {
		program = lab.Program(b.T)
	}
	return lab.StartAgentBy(b.T, program, b.Network.Host(name), name, b.Secret(name), settings)
}

// Secret returns the path of a host's secret file.
func (b *Membership) Secret(name string) string {
	return filepath.Join(b.Dir, name, "cluster.secret")
}

// StartAdminHub starts "third" as the hub, and makes it the admin of the hosts that start later.
func StartAdminHub(t *testing.T, b *Membership, secret string) *lab.Agent {
	t.Helper()
	hub := b.Start("third", secret, nil)
	status, err := hub.Client().Status(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	hub.Stop()
	b.Admins = []string{status.ID.String()}
	return b.Start("third", secret, lab.Settings{"mesh": lab.Settings{"hub": true}})
}

// WaitKey waits until the secret file of each host has the given key number.
func WaitKey(t *testing.T, b *Membership, number uint32, hosts ...string) {
	t.Helper()
	for _, host := range hosts {
		wait.For(t, fmt.Sprintf("%s to have key %d", host, number), func() error {
			have, err := identity.ReadSecretFile(b.Secret(host))
			if err == nil && have.KeyNumber != number {
				err = fmt.Errorf("it has key %d", have.KeyNumber)
			}
			return err
		})
	}
}
