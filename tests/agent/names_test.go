package agent

import (
	"bufio"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

// answering creates a device that responds to each line with the given name.
func answering(t *testing.T, name string) *lab.TTY {
	device := lab.NewTTY(t)
	go func() {
		for lines := bufio.NewReader(device); ; {
			if _, err := lines.ReadString('\n'); err != nil {
				return
			}
			if _, err := io.WriteString(device, name+"\n"); err != nil {
				return
			}
		}
	}()
	return device
}

// TestSameNameElsewhere sets up two hosts that both have a device named "lock", and kills the one in use. However
// often the program reopens its port, it must not reach the other lock until a user accepts it.
func TestSameNameElsewhere(t *testing.T) {
	t.Parallel()
	network := lab.NewNetwork(t, "garage", "shed", "server", "laptop")
	secret := lab.NewSecret(t)
	server := lab.StartAgent(t, network.Host("server"), "server", secret, nil)
	join := lab.Settings{"join": []string{network.Host("server").Addr.String()}}
	start := func(name string) *lab.Agent {
		devices := lab.Device("lock", answering(t, name).Path)
		return lab.StartAgent(t, network.Host(name), name, secret, lab.Settings{"cluster": join, "devices": devices})
	}
	garage := start("garage")
	server.WaitDevice("lock")
	link := filepath.Join(server.Dir, "lock")
	server.MustRun("attach", "lock", "--pty", link)

	// ask reopens the PTY, as a restarted program would, and sends a request. It returns the response, or "" on
	// timeout.
	ask := func(timeout time.Duration) string {
		t.Helper()
		app := lab.OpenTTY(t, link)
		defer app.Close()
		_ = app.SetDeadline(time.Now().Add(timeout))
		if _, err := io.WriteString(app, "UNLOCK?\n"); err != nil {
			return ""
		}
		answer, _ := bufio.NewReader(app).ReadString('\n')
		return strings.TrimSpace(answer)
	}
	if have := ask(wait.Limit); have != "garage" {
		t.Fatalf("the lock answers %q, want garage", have)
	}

	start("shed")
	wait.For(t, "both locks at the server", func() error {
		_, err := server.Run("resolve", "lock@shed")
		return err
	})
	if have := ask(wait.Limit); have != "garage" {
		t.Errorf("with a second lock in the shed, the lock answers %q, want garage", have)
	}

	garage.Kill()
	for _, timeout := range []time.Duration{time.Second, 5 * time.Second, 20 * time.Second} {
		if have := ask(timeout); have != "" {
			t.Errorf("response after garage was killed = %q, want none", have)
		}
	}

	// A host that has used neither lock must treat the name as ambiguous.
	laptop := lab.StartAgent(t, network.Host("laptop"), "laptop", secret, lab.Settings{"cluster": join})
	wait.For(t, "the refusal of a first open", func() error {
		out, err := laptop.Run("resolve", "lock")
		if err == nil {
			return fmt.Errorf("resolve succeeded: %s", out)
		}
		if !strings.Contains(err.Error(), "2 sticks have that name") {
			return err
		}
		return nil
	})

	if said := server.MustRun("accept", "lock@shed"); !strings.Contains(said, "at shed") {
		t.Errorf("accept printed %q, want it to name the lock at shed", said)
	}
	if have := ask(wait.Limit); have != "shed" {
		t.Errorf("response after accepting lock@shed = %q, want shed", have)
	}
	server.WaitAttachment(link, client.AttachmentReady)
}
