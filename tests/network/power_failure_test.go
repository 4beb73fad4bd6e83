package network

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/internal/traffic"
)

// backTime is how soon after its restart a killed agent must be usable again. It equals WireGuard's handshake
// retry interval, so a single rejected handshake fails the test.
const backTime = 5 * time.Second

// TestPowerFailure is TestPowerFailureIn2016 without a VM. The owner is killed while a PTY is open, and restarts
// with its clock set to the same moment in 2016 each time.
func TestPowerFailure(t *testing.T) {
	network, secret, device := lab.NewNetwork(t, "edge", "consumer"), lab.NewSecret(t), lab.NewTTY(t)
	boot := time.Date(2016, 1, 1, 0, 0, 0, 0, time.UTC)
	consumer := lab.StartAgent(t, network.Host("consumer"), "consumer", secret, nil)
	edge := startClocked(t, network.Host("edge"), "edge", secret, time.Until(boot).Truncate(time.Second), lab.Settings{
		"cluster": lab.Settings{"join": []string{network.Host("consumer").Addr.String()}},
		"mesh":    lab.Settings{"listen": ":51821"},
		"devices": lab.Settings{"rules": []lab.Settings{{"match": lab.Settings{"path": device.Path}, "name": "stick", "hold": "60s"}}},
	})
	consumer.WaitDevice("stick")
	link := filepath.Join(consumer.Dir, "stick")
	consumer.MustRun("attach", "stick", "--pty", link)
	app := lab.OpenTTY(t, link)
	consumer.WaitAttachment(link, client.AttachmentConnected)

	for i, outage := range []time.Duration{0, 3 * time.Second, 10 * time.Second} {
		traffic.Talk(t, app, device, time.Second)
		edge.kill(t)
		time.Sleep(outage)
		started := time.Now()
		edge.start(t, time.Until(boot).Truncate(time.Second))
		observe.WaitResumedWithGaps(t, consumer, link, i+1)
		traffic.Talk(t, app, device, 0)
		back := time.Since(started).Round(time.Millisecond)
		t.Logf("off for %v: back %v after the start of the agent", outage, back)
		if back > backTime {
			t.Errorf("off for %v: back after %v, want %v at most", outage, back, backTime)
		}
	}
}
