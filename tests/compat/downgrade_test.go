package compat

import (
	"io"
	"path/filepath"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/internal/clusters"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/internal/traffic"
	"github.com/serialspan/serialspan/tests/wait"
)

// testDowngrade090 restarts one of three hosts that run the binary now with the binary before, while a port is open.
func testDowngrade090(t *testing.T, now, before string) {
	for _, scene := range []struct{ name, host, path string }{
		{"direct", "edge", "direct"},
		{"relayed", "edge", "via third"},
		{"the relay", "third", "via third"},
	} {
		for how, stop := range map[string]func(*lab.Agent){"stopped": (*lab.Agent).Stop, "killed": (*lab.Agent).Kill} {
			t.Run(scene.name+", "+how, func(t *testing.T) {
				t.Parallel()
				b := &clusters.Membership{
					T: t, Network: lab.NewNetwork(t, "third", "edge", "consumer"), Dir: t.TempDir(),
					Programs: map[string]string{"third": now, "edge": now, "consumer": now},
				}
				if scene.path != "direct" {
					b.Network.Block(t, b.Network.Host("edge").Addr, b.Network.Host("consumer").Addr)
				}
				secret, device := lab.NewSecretBy(t, now), lab.NewTTY(t)
				agents := map[string]*lab.Agent{"third": b.Start("third", secret, nil)}
				agents["edge"] = b.Start("edge", secret, lab.Settings{"devices": lab.Device("stick", device.Path)})
				consumer := b.Start("consumer", secret, nil)

				consumer.WaitDevice("stick")
				link := filepath.Join(consumer.Dir, "stick")
				consumer.MustRun("attach", "stick", "--pty", link, "--hangup", "outage") // awaitPassage loses bytes on purpose
				app := traffic.OpenAttached(t, consumer, link)
				lab.Exchange(t, app, device, 16<<10)
				observe.WaitPath(t, consumer, "edge", scene.path)

				downgraded := agents[scene.host]
				stop(downgraded)
				downgraded.Program = before
				began := time.Now()
				downgraded.Start()
				awaitPassage(t, app, device)
				t.Logf("data passes %v after the start", time.Since(began).Round(time.Millisecond))

				lab.Exchange(t, app, device, 16<<10)
				observe.WaitPath(t, consumer, "edge", scene.path)
			})
		}
	}
}

// awaitPassage writes dots until one arrives, and then reads those that are still in flight.
func awaitPassage(t *testing.T, from, to lab.End) {
	t.Helper()
	var got [1]byte
	wait.For(t, "a byte to pass", func() error {
		traffic.SendText(t, from, ".")
		_ = to.SetDeadline(time.Now().Add(50 * time.Millisecond))
		_, err := to.Read(got[:])
		return err
	})

	traffic.SendText(t, from, "\n")
	_ = to.SetDeadline(time.Now().Add(wait.Limit))
	for got[0] != '\n' {
		if _, err := io.ReadFull(to, got[:]); err != nil {
			t.Fatalf("read the end of the dots: %v", err)
		}
	}
}
