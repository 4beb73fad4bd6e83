package security

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/clusters"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/internal/traffic"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestNineRotations rotates the secret under traffic. edge stays online, while cabin misses nine rotations and must still
// catch up.
func TestNineRotations(t *testing.T) {
	t.Parallel()
	b := &clusters.Membership{T: t, Network: lab.NewNetwork(t, "third", "edge", "cabin", "consumer"), Dir: t.TempDir()}
	secret, device := lab.NewSecret(t), lab.NewTTY(t)
	hub := clusters.StartAdminHub(t, b, secret)
	edge := b.Start("edge", secret, lab.Settings{"devices": lab.Device("garage-stick", device.Path)})
	cabin, consumer := b.Start("cabin", secret, nil), b.Start("consumer", secret, nil)
	observe.WaitMembers(t, hub, 4)
	consumer.WaitDevice("garage-stick")
	link := filepath.Join(consumer.Dir, "stick")
	consumer.MustRun("attach", "garage-stick", "--pty", link)
	app := traffic.OpenAttached(t, consumer, link)

	hub.MustRun("secret", "rotate")
	clusters.WaitKey(t, b, 2, "cabin")
	cabin.Stop()
	observe.WaitMembers(t, hub, 3)
	for number := uint32(3); number <= 11; number++ {
		hub.MustRun("secret", "rotate")
		clusters.WaitKey(t, b, number, "edge", "consumer")
		lab.Exchange(t, app, device, 4<<10)
	}

	cabin.Start()
	clusters.WaitKey(t, b, 11, "cabin")
	observe.WaitMembers(t, hub, 4)

	hub.MustRun("secret", "rotate")
	clusters.WaitKey(t, b, 12, "third", "edge", "cabin", "consumer")
	for _, a := range []*lab.Agent{hub, edge, cabin, consumer} {
		wait.For(t, a.Name+" to have no problem", func() error {
			status, err := a.Client().Status(t.Context())
			if err == nil && len(status.Problems) > 0 {
				err = fmt.Errorf("it reports %q", status.Problems)
			}
			return err
		})
	}
}
