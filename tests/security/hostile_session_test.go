package security

import (
	"errors"
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

// startLockCluster starts an owner that publishes the device "garage-lock" with the extra settings in rule, and a consumer.
func startLockCluster(t *testing.T, secret string, device *lab.TTY, rule lab.Settings) (owner, user *lab.Agent) {
	t.Helper()
	settings := lab.Device("garage-lock", device.Path)
	maps.Copy(settings["rules"].([]lab.Settings)[0], rule)
	owner = lab.StartAgent(t, nil, "garage", secret, lab.Settings{"mesh": loopback, "devices": settings})
	status, err := owner.Client().Status(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	user = lab.StartAgent(t, nil, "house", secret, lab.Settings{
		"mesh": loopback, "cluster": lab.Settings{"join": []string{status.Listen}},
	})
	user.WaitDevice("garage-lock")
	return owner, user
}

// says opens the PTY at path, writes text, and returns how long it took to reach the device.
func says(t *testing.T, device *lab.TTY, path, text string) time.Duration {
	t.Helper()
	began := time.Now()
	tty := lab.OpenTTY(t, path)
	if _, err := tty.Write([]byte(text)); err != nil {
		t.Fatal(err)
	}

	buf := make([]byte, len(text))
	_ = device.SetDeadline(time.Now().Add(wait.Limit))
	for n := 0; n < len(buf); {
		more, err := device.Read(buf[n:])
		if err != nil {
			t.Fatalf("the device got %q of %q: %v", buf[:n], text, err)
		}
		n += more
	}
	if string(buf) != text {
		t.Errorf("the device got %q, want %q", buf, text)
	}

	took := time.Since(began)
	_ = tty.Close()
	return took
}

// TestHostileAbandonedStreams checks that a member that abandons its streams cannot occupy a device beyond the hold time.
func TestHostileAbandonedStreams(t *testing.T) {
	t.Parallel()
	secret, device := lab.NewSecret(t), lab.NewTTY(t)
	owner, user := startLockCluster(t, secret, device, lab.Settings{"busy": "refuse", "hold": "2s"})

	lab.AttackOver(t, lab.Attack(t, nil, secret, owner, "strand", "-device", "garage-lock", "-n", "20"))
	sessions := func(want int) func() error {
		return func() error {
			all, err := owner.Client().Sessions(t.Context())
			if err == nil && len(all) != want {
				err = fmt.Errorf("there are %d sessions", len(all))
			}
			return err
		}
	}
	wait.For(t, "the device to be taken", sessions(1))
	// Time out before the default hold of 15 s, to prove that the rule's hold applies.
	took := wait.Within(t, "the device to be free", 10*time.Second, sessions(0))
	t.Logf("free after %v", took)

	path := user.Dir + "/lock"
	user.MustRun("attach", "garage-lock", "--pty", path)
	says(t, device, path, "open")
}

// TestHostileReaders checks that a member cannot block a writer by opening many read-only sessions.
func TestHostileReaders(t *testing.T) {
	secret, device := lab.NewSecret(t), lab.NewTTY(t)
	owner, user := startLockCluster(t, secret, device, nil)
	path := user.Dir + "/lock"
	user.MustRun("attach", "garage-lock", "--pty", path)

	attacker := lab.Attack(t, nil, secret, owner, "opens", "-device", "garage-lock", "-for", "10s")
	wait.For(t, "readers", func() error {
		all, err := owner.Client().Sessions(t.Context())
		if err == nil && len(all) < 10 {
			err = fmt.Errorf("%d sessions", len(all))
		}
		return err
	})

	var longest time.Duration
	for i := 0; !strings.Contains(attacker.Output(), "attack over"); i++ {
		longest = max(longest, says(t, device, path, fmt.Sprintf("open %d.", i)))
	}
	t.Logf("the writer waited %v at most; %s", longest, attacker.Output())
	if longest > time.Second {
		t.Errorf("the slowest write took %v, want at most 1s", longest)
	}
}

// TestHostileControls floods a device with control messages faster than it can apply them. The owner's memory use
// must stay bounded, as it does for queued data.
func TestHostileControls(t *testing.T) {
	t.Parallel()
	secret, device := lab.NewSecret(t), lab.NewTTY(t)
	owner, user := startLockCluster(t, secret, device, nil)
	before, err := owner.ResidentMemory()
	if err != nil {
		t.Fatal(err)
	}

	attacker := lab.Attack(t, nil, secret, owner, "controls", "-device", "garage-lock")
	lab.AttackOver(t, attacker)
	after, err := owner.ResidentMemory()
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("%d kB before, %d kB after; %s", before>>10, after>>10, attacker.Output())
	if grown := after - before; grown > 8<<20 {
		t.Errorf("memory grew by %d kB, want at most 8 MiB", grown>>10)
	}

	path := user.Dir + "/lock"
	user.MustRun("attach", "garage-lock", "--pty", path)
	says(t, device, path, "open")
}

// TestHostileFrames sends random frames on every protocol. The agent must keep running, and its device must stay
// usable.
func TestHostileFrames(t *testing.T) {
	t.Parallel()
	secret, device := lab.NewSecret(t), lab.NewTTY(t)
	owner, user := startLockCluster(t, secret, device, lab.Settings{"hold": "1s"})
	pid := owner.PID

	lab.AttackOver(t, lab.Attack(t, nil, secret, owner, "frames", "-device", "garage-lock", "-n", "2000"))
	// Time out within the default hold of 15 s, to prove that the rule's hold applies.
	wait.Within(t, "the device to be free", 15*time.Second, func() error {
		all, err := owner.Client().Sessions(t.Context())
		if err == nil && len(all) > 0 {
			err = errors.New("sessions are left")
		}
		return err
	})

	path := user.Dir + "/lock"
	user.MustRun("attach", "garage-lock", "--pty", path)
	// Discard anything that the attacker wrote to the device.
	drainTTY(device)
	says(t, device, path, "open")
	if owner.Exited() || owner.PID != pid {
		t.Error("the owner's agent exited during the attack")
	}
}

// drainTTY discards all data that the device has received so far.
func drainTTY(device *lab.TTY) {
	buf := make([]byte, 4096)
	for {
		_ = device.SetDeadline(time.Now().Add(100 * time.Millisecond))
		if _, err := device.Read(buf); err != nil {
			return
		}
	}
}
