package attachments

import (
	"log/slog"
	"net/netip"
	"path/filepath"
	"testing"

	"github.com/serialspan/serialspan/bridge/attach"
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/consumer/tcpports"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/state"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

func openEmptyPortBook(t *testing.T) *PortBook {
	log := slog.New(slog.DiscardHandler)
	book := OpenPortBook(&Set{dir: t.TempDir(), attacher: attach.New(attach.Config{Logger: log}), log: log})
	for _, f := range book.Files() {
		t.Cleanup(f.Close)
	}
	return book
}

func (b *PortBook) reserve(port uint16, device registry.Status) {
	b.reserved.Set(func(map[uint16]reservation) (map[uint16]reservation, bool) {
		return map[uint16]reservation{port: {Holder: tcpports.HolderOf(device), Use: client.KindTCP}}, true
	})
}

func adapter(host byte, name, socket, line string) registry.Status {
	hardware := registry.Hardware{VID: "1a86", PID: "7523", Port: socket}
	return registry.Status{Owner: identity.NodeID{host}, Device: registry.Device{Name: name, Kind: "serial", Hardware: hardware, RuleLine: line}}
}

func TestReservedPortStaysWithItsDevice(t *testing.T) {
	const own = 7600
	book := openEmptyPortBook(t)
	book.reserve(own, adapter(1, "meter", "1-1", "115200n81"))
	for name, test := range map[string]struct {
		device registry.Status
		isOwn  bool
	}{
		"line corrected":              {adapter(1, "meter", "1-1", "9600e71"), true},
		"renamed":                     {adapter(1, "p1", "1-1", "115200n81"), true},
		"replaced":                    {adapter(1, "meter", "1-2", "115200n81"), true},
		"other equipment, its socket": {adapter(1, "heatpump", "1-1", "9600e81"), false},
		"other equipment, its name":   {adapter(1, "meter", "1-2", "9600e81"), false},
		"its name on another host":    {adapter(2, "meter", "1-1", "115200n81"), false},
	} {
		port, _, ok := book.choose(client.AttachmentSpec{TCP: "127.0.0.1:0"}, netip.MustParseAddr("127.0.0.1"), test.device)
		if !ok || (port == own) != test.isOwn {
			t.Errorf("%s: got the port %d; want %d: %t", name, port, own, test.isOwn)
		}
	}
}

// There are more changes than the rate limit allows writes.
func TestSavedPortsAreOnDisk(t *testing.T) {
	book := openEmptyPortBook(t)
	for port := uint16(6638); port < 6638+25; port++ {
		book.reserve(port, adapter(1, "meter", "1-1", "115200n81"))
		book.Save()
		if stored, _ := state.Peek[map[uint16]reservation](filepath.Join(book.set.dir, portsFile)); stored[port].Name != "meter" {
			t.Fatalf("the stored ports are %v, want %d", stored, port)
		}
	}
}
