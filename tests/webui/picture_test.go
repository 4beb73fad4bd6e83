package webui

import (
	"flag"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/modbustest"
	"github.com/serialspan/serialspan/tests/internal/nodejs"
)

var pictureFlag = flag.Duration("picture", 0, "make TestPageInREADME replace docs/web-ui.png, after this much traffic")

// TestPageInREADME checks the overview of the README's two hosts, with simulated devices. To renew the picture:
//
//	tests/with-tools go test -timeout 20m -run TestPageInREADME ./tests/webui -picture 10m
func TestPageInREADME(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	lab.NeedTools(t, "node", "npm", "chromium")
	modules := nodejs.Modules(t)
	network, secret, stick := lab.NewNetwork(t, "shed", "server"), lab.NewSecret(t), lab.NewTTY(t)

	at := func(tty *lab.TTY) lab.Settings { return lab.Settings{"path": tty.Path} }
	shed := lab.StartAgent(t, network.Host("shed"), "shed", secret, lab.Settings{"devices": lab.Settings{"rules": []lab.Settings{
		{"name": "shed-zwave", "match": at(stick), "line": "115200n81", "kind": "zwave"},
		{"name": "meter", "match": at(lab.NewModbusBus(t, 9600)), "line": "9600n81", "protocol": "modbus"},
		{"name": "router-console", "match": at(lab.NewTTY(t)), "line": "115200n81"},
	}}})
	network.Host("server").NewSysfs(t) // hides this machine's own ports
	join := lab.Settings{"join": []string{shed.Host().Addr.String()}}
	server := lab.StartAgent(t, network.Host("server"), "server", secret, lab.Settings{"cluster": join})
	server.WaitDevice("shed-zwave")
	server.WaitDevice("meter")

	link := filepath.Join(server.Dir, "shed-zwave")
	server.MustRun("attach", "shed-zwave", "--pty", link)
	app := lab.OpenTTY(t, link)
	server.WaitAttachment(link, client.AttachmentConnected)
	chatter(t, app, stick)

	meter := modbustest.NewMaster(t, server, "meter", "pty", 0)
	var polling sync.WaitGroup
	t.Cleanup(polling.Wait)
	polling.Go(func() {
		for tick := time.Tick(time.Second); t.Context().Err() == nil; <-tick {
			_ = meter.Read(0, 10) // only the traffic matters
		}
	})
	lab.Pass(t, *pictureFlag)

	dir := t.ArtifactDir()
	if *pictureFlag > 0 {
		dir = filepath.Join(lab.Root(t), "docs")
	}
	cmd := nodejs.Command(t.Context(), t, server.Host(), modules, "page_picture.cjs", "http://127.0.0.1:9646/", filepath.Join(dir, "web-ui.png"),
		"Everything works", "2 hosts online, 3 devices, 2 in use", "Z-Wave", "used by server", "B/s")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("take the picture: %v\n%s", err, out)
	}
}
