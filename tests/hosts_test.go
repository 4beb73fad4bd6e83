package tests

import (
	"maps"
	"net"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

// threeHosts is the cluster that most tests use. The edge owns the device and the consumer uses it. Both join
// through the third host.
type threeHosts struct {
	secret                string
	rule                  lab.Settings // extra settings for the device's rule
	offers                lab.Settings // the consumer's esphome section; may be nil
	network               *lab.Network
	edge, consumer, third *lab.Agent
}

// newThreeHosts starts the agents with a device at path and returns when the
// consumer can use it.
func newThreeHosts(t *testing.T, device, path string) *threeHosts {
	t.Helper()
	c := &threeHosts{network: lab.NewNetwork(t, "edge", "consumer", "third"), secret: lab.NewSecret(t)}
	c.start(t, device, path)
	return c
}

func (c *threeHosts) start(t *testing.T, device, path string) {
	t.Helper()
	third := c.network.Host("third")
	join := lab.Settings{"join": []string{third.Addr.String()}}
	c.third = lab.StartAgent(t, third, "third", c.secret, nil)
	devices := lab.Device(device, path)
	maps.Copy(devices["rules"].([]lab.Settings)[0], c.rule)
	c.edge = lab.StartAgent(t, c.network.Host("edge"), "edge", c.secret, lab.Settings{"cluster": join, "devices": devices})
	c.consumer = lab.StartAgent(t, c.network.Host("consumer"), "consumer", c.secret, withOffers(join, c.offers))
	took := c.consumer.WaitDevice(device)
	t.Logf("device usable on the consumer %v after its control socket answered", took.Round(time.Millisecond))
}

// withOffers returns agent settings with a cluster section and an optional esphome section.
func withOffers(cluster, esphome lab.Settings) lab.Settings {
	all := lab.Settings{"cluster": cluster}
	if esphome != nil {
		all["esphome"] = esphome
	}
	return all
}

// attachPTY attaches the device on the consumer and returns the link.
func (c *threeHosts) attachPTY(t *testing.T, device string) string {
	t.Helper()
	link := filepath.Join(c.consumer.Dir, "stick")
	c.consumer.MustRun("attach", device, "--pty", link)
	return link
}

// attachTCP attaches the device on the consumer and returns the address there.
func (c *threeHosts) attachTCP(t *testing.T, device string) string {
	t.Helper()
	const address = "127.0.0.1:6639"
	c.consumer.MustRun("attach", device, "--tcp", address)
	return address
}

// TestBytesAreExact sends every byte value in random order both ways at once.
func TestBytesAreExact(t *testing.T) {
	t.Parallel()
	device := lab.NewTTY(t)
	c := newThreeHosts(t, "garage-stick", device.Path)

	t.Run("PTY", func(t *testing.T) {
		link := c.attachPTY(t, "garage-stick")
		app := lab.OpenTTY(t, link)
		c.consumer.WaitAttachment(link, client.AttachmentConnected)
		lab.Exchange(t, app, device, 64<<10)
		c.wantCounted(t, link, 64<<10)
		_ = app.Close()
		c.consumer.MustRun("detach", link)
		// Time out before the 15 s hold expires, to prove that the close freed the device.
		wait.Within(t, "the device to be available", 10*time.Second, c.consumer.CheckDevice("garage-stick"))
	})

	t.Run("TCP", func(t *testing.T) {
		address := c.attachTCP(t, "garage-stick")
		var app net.Conn
		err := c.network.Host("consumer").Do(func() (err error) {
			app, err = net.DialTimeout("tcp", address, 5*time.Second)
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = app.Close() })
		c.consumer.WaitAttachment(address, client.AttachmentConnected)
		lab.Exchange(t, app, device, 64<<10)
		c.wantCounted(t, address, 64<<10)
	})
}

// wantCounted checks that the attachment at where counted exactly size bytes in each direction.
func (c *threeHosts) wantCounted(t *testing.T, where string, size uint64) {
	t.Helper()
	all, err := c.consumer.Client().Attachments(t.Context())
	if err != nil {
		t.Fatal(err)
	}

	i := slices.IndexFunc(all, func(a client.Attachment) bool { return a.Where == where })
	if i < 0 {
		t.Fatalf("attachments = %+v, want one at %s", all, where)
	}
	if a := all[i]; a.Sent != size || a.Received != size {
		t.Errorf("attachment %s sent %d and received %d bytes, want %d each", where, a.Sent, a.Received, size)
	}
}

// TestLossyNetwork checks that hosts find each other and transfer data intact with 10% packet loss.
func TestLossyNetwork(t *testing.T) {
	t.Parallel()
	device := lab.NewTTY(t)
	c := &threeHosts{network: lab.NewNetwork(t, "edge", "consumer", "third"), secret: lab.NewSecret(t)}
	lost, _ := c.network.Lose(t, 10)
	c.start(t, "garage-stick", device.Path)
	link := c.attachPTY(t, "garage-stick")
	app := lab.OpenTTY(t, link)
	c.consumer.WaitAttachment(link, client.AttachmentConnected)
	before := lost()
	lab.Exchange(t, app, device, 64<<10)
	meanwhile := lost() - before
	t.Logf("%d packets lost meanwhile, %d before", meanwhile, before)
	if meanwhile == 0 {
		t.Error("no packet was dropped during the transfer, want some loss")
	}
	c.wantCounted(t, link, 64<<10)
}
