package traffic

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
)

// UseNewDevice publishes a device, attaches it and sends data in both directions. The returned function repeats
// the exchange.
func UseNewDevice(t *testing.T, consumer, owner *lab.Agent) (exchange func()) {
	t.Helper()
	device, name := lab.NewTTY(t), owner.Name+"-device"
	owner.WaitControl()
	owner.MustRun("publish", device.Path, "--name", name)
	consumer.WaitDevice(name)
	link := filepath.Join(consumer.Dir, name)
	consumer.MustRun("attach", name, "--pty", link)
	app := lab.OpenTTY(t, link)
	exchange = func() {
		consumer.WaitAttachment(link, client.AttachmentConnected)
		lab.Exchange(t, app, device, 4<<10)
	}
	exchange()
	return exchange
}

// OpenAttached opens the PTY of an attachment, and waits for its session.
func OpenAttached(t *testing.T, consumer *lab.Agent, link string) *os.File {
	t.Helper()
	consumer.WaitAttachment(link, client.AttachmentReady)
	app := lab.OpenTTY(t, link)
	consumer.WaitAttachment(link, client.AttachmentConnected)
	return app
}
