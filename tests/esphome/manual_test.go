package esphome

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/esphometest"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/manual"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestProxyManual runs the manual's command against firmware with the manual's configuration. The firmware has no
// mDNS, so its IP address replaces its name.
func TestProxyManual(t *testing.T) {
	t.Parallel()
	if err := esphometest.CheckForChip(t); err != nil {
		t.Error(err)
	}
	esphometest.Firmware(t)

	link := filepath.Join(t.TempDir(), "generator")
	s := newSite(t, lab.Settings{"device": "generator", "pty": link})
	esp := esphometest.Start(t, s.esp, map[esphometest.Port]string{esphometest.RS485: lab.NewModbusBus(t, 9600).Path})

	section := manual.Parse(esphometest.Page, manual.Sections(t, esphometest.Page)["ESPHome"])
	script := strings.NewReplacer("garage-esp.local", s.esp.Addr.String(), "garage.key", esp.KeyFile).Replace(section.Blocks[1].Text)
	if out := s.shed.MustRun(manual.ShellCommands(script)[0][1:]...); !strings.Contains(out, "as generator") {
		t.Errorf("the command printed %q, want that it has published generator", out)
	}

	s.server.WaitDevice("generator")
	master := lab.ModbusMaster{Conn: lab.OpenTTY(t, link), Timeout: wait.Limit}
	s.server.WaitAttachment(link, client.AttachmentConnected)
	if err := master.Read(100, 10); err != nil {
		t.Errorf("read registers through the proxy: %v", err)
	}

	_, err := s.shed.Run("publish", "esphome://"+s.esp.Addr.String())
	for _, port := range esphometest.Ports {
		if address := strings.Replace(esp.Address(port), s.esp.Addr.String(), s.esp.Addr.String()+":6053", 1); err == nil || !strings.Contains(err.Error(), address) {
			t.Errorf("publish without a port name returned %v, want an error that lists %s", err, address)
		}
	}
}
