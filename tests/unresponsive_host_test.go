package tests

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/internal/lab"
)

// TestSilenceIsSaid kills an agent. status, devices and nodes must each report within 2 s that it is not
// responding, long before gossip marks it offline.
func TestSilenceIsSaid(t *testing.T) {
	c := newThreeHosts(t, "garage-lock", lab.NewTTY(t).Path)
	link := filepath.Join(c.consumer.Dir, "lock")
	c.consumer.MustRun("attach", "garage-lock", "--pty", link)
	c.consumer.MustRun("attach", "shed-generator", "--pty", filepath.Join(c.consumer.Dir, "generator"))
	said := c.consumer.MustRun("status")
	if _, problems, _ := strings.Cut(said, "\nproblem "); !strings.Contains(problems, "shed-generator") || strings.Contains(problems, "garage-lock") {
		t.Errorf("want a problem for shed-generator and none for garage-lock, got:\n%s", said)
	}

	c.edge.Kill()
	lab.Pass(t, 3*time.Second) // let the host's last responses expire
	for command, want := range map[string]string{"status": "edge: no response", "devices": "away", "nodes": "silent"} {
		began := time.Now()
		said := c.consumer.MustRun(command)
		if took := time.Since(began); !strings.Contains(said, want) || took > 2*time.Second {
			t.Errorf("%s took %v, want %q within 2s:\n%s", command, took, want, said)
		}
	}
}
