package network

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/internal/clusters"
	"github.com/serialspan/serialspan/tests/internal/lab"
)

// TestUnresponsiveHostIsReported kills an agent. status, devices and nodes must each report within 2 s that it is not
// responding, long before gossip marks it offline.
func TestUnresponsiveHostIsReported(t *testing.T) {
	c := clusters.NewThreeHosts(t, "garage-lock", lab.NewTTY(t).Path)
	link := filepath.Join(c.Consumer.Dir, "lock")
	c.Consumer.MustRun("attach", "garage-lock", "--pty", link)
	c.Consumer.MustRun("attach", "shed-generator", "--pty", filepath.Join(c.Consumer.Dir, "generator"))
	said := c.Consumer.MustRun("status")
	if _, problems, _ := strings.Cut(said, "\nproblem "); !strings.Contains(problems, "shed-generator") || strings.Contains(problems, "garage-lock") {
		t.Errorf("want a problem for shed-generator and none for garage-lock, got:\n%s", said)
	}

	c.Edge.Kill()
	lab.Pass(t, 3*time.Second) // wait until the killed host no longer counts as recently heard from
	for command, want := range map[string]string{"status": "edge: no response", "devices": "away", "nodes": "silent"} {
		began := time.Now()
		said := c.Consumer.MustRun(command)
		if took := time.Since(began); !strings.Contains(said, want) || took > 2*time.Second {
			t.Errorf("%s took %v, want %q within 2s:\n%s", command, took, want, said)
		}
	}
}
