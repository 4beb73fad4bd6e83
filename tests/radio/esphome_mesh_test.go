package radio

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/nodejs"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestESPHomeMesh offers five devices on three hosts to Home Assistant, and checks their ports and mDNS records.
// It then uses one of them with a third-party ESPHome client.
func TestESPHomeMesh(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	lab.NeedTools(t, "node", "npm")
	network, secret := lab.NewLink(t, "garage", "attic", "server"), lab.NewSecret(t)
	rule := func(name string, more lab.Settings) (lab.Settings, *lab.TTY) {
		tty := lab.NewTTY(t)
		r := lab.Settings{"match": lab.Settings{"path": tty.Path}, "name": name}
		maps.Copy(r, more)
		return r, tty
	}
	zwaveRule, stick := rule("garage-zwave", lab.Settings{"kind": "zwave"})
	zigbeeRule, _ := rule("garage-zigbee", lab.Settings{"kind": "zigbee", "profile": "skyconnect"})
	generatorRule, generator := rule("attic-generator", lab.Settings{"line": "9600n81"})
	furnaceRule, _ := rule("attic-furnace", nil)
	unknownRule, _ := rule("server-unknown", nil)
	answerAsStick(t, stick)
	serveTTY(t, generator, func(data []byte) string { return string(data) })

	join := lab.Settings{"join": []string{network.Host("garage").Addr.String()}}
	devices := func(rules ...lab.Settings) lab.Settings { return lab.Settings{"publish": "listed", "rules": rules} }
	lab.StartAgent(t, network.Host("garage"), "garage", secret, lab.Settings{"devices": devices(zwaveRule, zigbeeRule)})
	lab.StartAgent(t, network.Host("attic"), "attic", secret, lab.Settings{"cluster": join, "devices": devices(generatorRule, furnaceRule)})
	names := []string{"garage-zwave", "garage-zigbee", "attic-generator", "attic-furnace", "server-unknown"}
	server := lab.StartAgent(t, network.Host("server"), "server", secret, lab.Settings{
		"cluster": join, "devices": devices(unknownRule), "esphome": lab.Settings{"devices": names},
		"attachments": []lab.Settings{{"device": "garage-zigbee", "tcp": ":6638", "expose": true}}, // for Zigbee2MQTT
	})

	var answer client.ESPHomeAnswer
	wait.For(t, "all devices to be announced", func() (err error) {
		if answer, err = server.Client().ESPHome(t.Context()); err != nil {
			return err
		}
		for _, d := range answer.Devices {
			if len(d.Records) == 0 {
				return errors.New(d.Device + " is not announced")
			}
		}
		return nil
	})
	t.Logf("serialspan esphome\n%s", server.MustRun("esphome"))
	t.Logf("serialspan esphome --json\n%s", server.MustRun("esphome", "--json"))

	announced := map[string][]string{}
	for i, d := range answer.Devices {
		if d.Device != names[i] || d.Port != uint16(6060+i) || d.Network != map[string]string{"garage-zwave": "c0ffee01"}[d.Device] {
			t.Errorf("device %d is %s on port %d with network %q; want %s on port %d, with network c0ffee01 only for garage-zwave", i, d.Device, d.Port, d.Network, names[i], 6060+i)
		}
		for _, r := range d.Records {
			announced[r.Service] = append(announced[r.Service], d.Device)
		}
	}
	for service, want := range map[string][]string{
		"_zwave._tcp": {"garage-zwave"}, "_zigbee-coordinator._tcp": {"garage-zigbee"},
		"_esphomelib._tcp": {"garage-zwave", "attic-generator", "attic-furnace", "server-unknown"},
	} {
		if !slices.Equal(announced[service], want) {
			t.Errorf("devices announced as %s = %q, want %q", service, announced[service], want)
		}
	}

	cmd := nodejs.Command(t.Context(), t, network.Host("garage"), nodejs.Modules(t), "esphome.cjs", network.Host("server").Addr.String(), "6062", answer.Key)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	var seen struct {
		Project, Data string
		Ports         []string
		Entities      []string
		Flushed       int
	}
	if err = errors.Join(err, json.Unmarshal(out, &seen)); err != nil {
		t.Fatalf("run esphome.cjs: %v\n%s\n%s", err, out, &stderr)
	}

	if seen.Data != "ping" {
		t.Errorf("the client read %q, want ping", seen.Data)
	}
	if !slices.Equal(seen.Ports, []string{"serial"}) {
		t.Errorf("the client saw ports %q, want only serial", seen.Ports)
	}
	if len(seen.Entities) != 5 {
		t.Errorf("the client saw entities %q, want 5", seen.Entities)
	}
	if seen.Flushed > 1 {
		t.Errorf("the client's flush result = %d, want at most 1", seen.Flushed)
	}
	if d, err := server.Client().Resolve(t.Context(), "attic-generator"); err != nil || d.Device.Line != "4800n81" {
		t.Errorf("line settings of attic-generator = %q, %v; want 4800n81", d.Device.Line, err)
	}
}

// answerAsStick simulates a Z-Wave stick that reports its home ID and acknowledges all other frames.
func answerAsStick(t *testing.T, tty *lab.TTY) {
	serveTTY(t, tty, func(frame []byte) string {
		switch {
		case bytes.Equal(frame, []byte("\x01\x03\x00\x20\xdc")):
			return "\x06\x01\x08\x01\x20\xc0\xff\xee\x01\x01\x07"
		case frame[0] == 1:
			return "\x06"
		}
		return ""
	})
}

// serveTTY answers what is written to the tty, until the test ends.
func serveTTY(t *testing.T, tty *lab.TTY, answer func([]byte) string) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		buf := make([]byte, 4096)
		for {
			n, err := tty.Read(buf)
			if err != nil {
				return
			}
			if _, err := io.WriteString(tty, answer(buf[:n])); err != nil {
				return
			}
		}
	}()
	t.Cleanup(func() {
		_ = tty.SetDeadline(time.Unix(1, 0))
		<-done
	})
}
