package network

import (
	"net"
	"slices"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/clusters"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestBytesAreExact sends every byte value in random order both ways at once.
func TestBytesAreExact(t *testing.T) {
	t.Parallel()
	device := lab.NewTTY(t)
	c := clusters.NewThreeHosts(t, "garage-stick", device.Path)

	t.Run("PTY", func(t *testing.T) {
		link := c.AttachPTY(t, "garage-stick")
		app := lab.OpenTTY(t, link)
		c.Consumer.WaitAttachment(link, client.AttachmentConnected)
		lab.Exchange(t, app, device, 64<<10)
		wantCounted(t, c, link, 64<<10)
		_ = app.Close()
		c.Consumer.MustRun("detach", link)
		// Time out before the 15 s hold expires, to prove that the close freed the device.
		wait.Within(t, "the device to be available", 10*time.Second, c.Consumer.CheckDevice("garage-stick"))
	})

	t.Run("TCP", func(t *testing.T) {
		address := c.AttachTCP(t, "garage-stick")
		var app net.Conn
		err := c.Network.Host("consumer").Do(func() (err error) {
			app, err = net.DialTimeout("tcp", address, 5*time.Second)
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = app.Close() })
		c.Consumer.WaitAttachment(address, client.AttachmentConnected)
		lab.Exchange(t, app, device, 64<<10)
		wantCounted(t, c, address, 64<<10)
	})
}

// wantCounted checks that the attachment at where counted exactly size bytes in each direction.
func wantCounted(t *testing.T, c *clusters.ThreeHosts, where string, size uint64) {
	t.Helper()
	all, err := c.Consumer.Client().Attachments(t.Context())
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
	c := &clusters.ThreeHosts{Network: lab.NewNetwork(t, "edge", "consumer", "third"), Secret: lab.NewSecret(t)}
	lost, _ := c.Network.Lose(t, 10)
	c.Start(t, "garage-stick", device.Path)
	link := c.AttachPTY(t, "garage-stick")
	app := lab.OpenTTY(t, link)
	c.Consumer.WaitAttachment(link, client.AttachmentConnected)
	before := lost()
	lab.Exchange(t, app, device, 64<<10)
	meanwhile := lost() - before
	t.Logf("%d packets lost meanwhile, %d before", meanwhile, before)
	if meanwhile == 0 {
		t.Error("no packet was dropped during the transfer, want some loss")
	}
	wantCounted(t, c, link, 64<<10)
}
