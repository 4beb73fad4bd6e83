package webui

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/nodejs"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestPage checks the web UI in a real browser: a healthy cluster, a busy device, an idle device, a local device,
// a relayed host and an unplugged stick. `go test -artifacts` keeps the screenshots.
func TestPage(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	lab.NeedTools(t, "node", "npm", "chromium")
	modules := nodejs.Modules(t)
	network, secret := lab.NewNetwork(t, "garage", "attic", "server"), lab.NewSecret(t)
	stick, zigbee := lab.NewTTY(t), lab.NewTTY(t)
	plugged := filepath.Join(t.TempDir(), "stick")
	if err := os.Symlink(stick.Path, plugged); err != nil {
		t.Fatal(err)
	}

	device := func(name, kind, path string) lab.Settings {
		devices := lab.Device(name, path)
		devices["rules"].([]lab.Settings)[0]["kind"] = kind
		devices["rules"].([]lab.Settings)[0]["hold"] = "10m" // keeps the session alive however long the browser takes
		return devices
	}
	lab.StartAgent(t, network.Host("attic"), "attic", secret, lab.Settings{"devices": device("attic-zigbee", "zigbee", zigbee.Path)})
	join := lab.Settings{"join": []string{network.Host("attic").Addr.String()}}
	lab.StartAgent(t, network.Host("garage"), "garage", secret, lab.Settings{"cluster": join, "devices": device("garage-zwave", "zwave", plugged)})
	closed := device("server-ups", "serial", lab.NewTTY(t).Path)
	closed["rules"].([]lab.Settings)[0]["allow"] = "none"
	server := lab.StartAgent(t, network.Host("server"), "server", secret, lab.Settings{"cluster": join, "devices": closed})
	server.WaitDevice("garage-zwave")
	server.WaitDevice("attic-zigbee")

	link := filepath.Join(server.Dir, "zwave")
	server.MustRun("attach", "garage-zwave", "--pty", link)
	app := lab.OpenTTY(t, link)
	server.WaitAttachment(link, client.AttachmentConnected)
	chatter(t, app, stick)
	port, err := server.Client().OpenPort(t.Context(), "attic-zigbee", client.PortOptions{})
	if err == nil {
		_, err = io.WriteString(port, "hello")
		err = errors.Join(err, port.Close())
	}
	if err != nil {
		t.Fatal(err)
	}

	dir := t.ArtifactDir()
	host := server.Host() // the host whose web UI the browser opens
	browse := func(name, text string, device ...string) {
		t.Helper()
		cmd := nodejs.Command(t.Context(), t, host, modules, "page.cjs", append([]string{"http://127.0.0.1:9646/", dir, name, text}, device...)...)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("check the %s page: %v\n%s", name, err, out)
		}
	}
	browse("healthy", "Everything works")
	browse("traffic", "via a PTY\n"+link+"\nPTY · in use", "garage-zwave")
	browse("idle", "Attach\nPeak: 5 B in 30 s", "attic-zigbee")
	browse("access", "Read and write\ndevices.rules[0].allow", "server-ups")

	unblock := network.Block(t, network.Host("garage").Addr, server.Host().Addr)
	wait.For(t, "the server to reach garage through attic", func() error {
		if nodes := server.MustRun("nodes"); !strings.Contains(nodes, "via attic") {
			return fmt.Errorf("nodes:\n%s", nodes)
		}
		return nil
	})
	browse("relay", "via attic")
	unblock()

	if err := os.Remove(plugged); err != nil {
		t.Fatal(err)
	}
	browse("unplugged", "garage-zwave => it is unplugged from host garage\nis waiting for garage-zwave")
	browse("story", "garage-zwave was unplugged from garage\nit is unplugged from host garage\nSee the web UI on garage", "garage-zwave")

	server.MustRun("detach", link)
	browse("unused", "1 device unplugged")
	host = network.Host("garage")
	browse("owner", "garage-zwave => devices.rules[0].match.path")
}

// chatter exchanges a request and a response between a program and a stick four times a second, until the test
// ends.
func chatter(t *testing.T, app, stick lab.End) {
	var talking sync.WaitGroup
	talking.Go(func() {
		question, answer := make([]byte, 24), make([]byte, 90)
		for t.Context().Err() == nil {
			if _, err := app.Write(question); err != nil {
				return
			}
			if _, err := io.ReadFull(stick, question); err != nil {
				return
			}
			if _, err := stick.Write(answer); err != nil {
				return
			}
			if _, err := io.ReadFull(app, answer); err != nil {
				return
			}
			select {
			case <-t.Context().Done():
			case <-time.After(250 * time.Millisecond):
			}
		}
	})

	t.Cleanup(func() {
		_ = app.SetDeadline(time.Unix(1, 0))
		_ = stick.SetDeadline(time.Unix(1, 0))
		talking.Wait()
	})
}
