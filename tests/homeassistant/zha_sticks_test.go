package homeassistant

import (
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/internal/daemons"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/zigbeestick"
	"github.com/serialspan/serialspan/tests/internal/zigbeetest"
)

// TestZHAFirmwareDialog offers a Connect ZBT-2, which Home Assistant recognises by its USB identity. Its dialog can
// install firmware, so it must wait for the user. It must then recognise the stick's firmware: otherwise it would
// insist on an installation, which fails without the internet.
func TestZHAFirmwareDialog(t *testing.T) {
	t.Parallel()
	h := newHouse(t)
	stick := h.newZigbeeStick(zbt2)
	h.startAgents()
	h.publishZigbee(stick)
	h.startHass()
	h.pick(h.offer(h.server, "garage-zigbee")["garage-zigbee"])

	dialog := h.hass.awaitDialog("homeassistant_connect_zbt2", "pick_firmware")
	lab.Pass(t, 10*time.Second)
	if events := stick.radio.Events(); len(events) > 0 {
		t.Fatalf("before the user has chosen anything, the stick has had the events %v", events)
	}

	for _, choice := range []string{"pick_firmware_zigbee", "zigbee_intent_custom", "zigbee_integration_zha"} {
		h.hass.post(configFlows+"/"+dialog, object{"next_step_id": choice}, nil)
	}
	var step flowStep
	h.hass.await("the check of the firmware", func() error {
		err := h.hass.request(t.Context(), http.MethodGet, configFlows+"/"+dialog, nil, &step)
		if err == nil && step.Type == "progress" {
			return errors.New("it is in progress")
		}
		return err
	})
	if step.Type == "abort" {
		t.Fatalf("the dialog has ended with %s", step.Reason)
	}

	entry := h.hass.finishFlow(configFlows, h.hass.awaitDialog("zha", "confirm"), object{}, object{"next_step_id": "reuse_settings"})
	h.add("ZHA", h.pairSwitch(stick, entry))
	h.live([]event{setUp}, t.Errorf)
}

// awaitDialog waits until a dialog of an integration is at a page, and returns its ID.
func (h *hass) awaitDialog(domain, page string) (flow string) {
	h.t.Helper()
	h.await("the dialog of "+domain, func() error {
		var flows []struct {
			flowStep
			Handler string
		}
		err := h.ask(h.t.Context(), object{"type": "config_entries/flow/progress"}, &flows)
		for _, f := range flows {
			if f.Handler == domain && f.Step == page {
				flow = f.Flow
				return nil
			}
		}
		return fmt.Errorf("open are %+v (%v)", flows, err)
	})
	return flow
}

// TestZHAWithTIStick connects ZHA's library to a TI stick. The library sets DTR and RTS at every start, but the stick
// is behind a gateway, and only RFC 2217 has those lines.
func TestZHAWithTIStick(t *testing.T) {
	t.Parallel()
	h := newHouse(t)
	h.startAgents()
	script, err := filepath.Abs("testdata/znp_probe.py")
	if err != nil {
		t.Fatal(err)
	}
	want := func(route, port, result string) {
		t.Helper()
		if have := h.server.Output(fmt.Sprintf("%s %s '%s'", installedPython(t), script, port)); !strings.Contains(have, result) {
			t.Errorf("%s: the library prints %q, want %q", route, have, result)
		}
	}

	gateways := 0
	newGateway := func(accepter string) string {
		gateways++
		tty := new(zigbeetest.Fixture).Plug(t, zigbeetest.Way{Chip: zigbeestick.TI})
		daemons.StartGateway(t, h.shed.Namespace, fmt.Sprint(accepter, ",", 7000+gateways), tty, 0)
		return fmt.Sprint(h.shed.Namespace.Addr, ":", 7000+gateways)
	}
	publish := func(name, address string) {
		h.shed.Must(`serialspan publish "$0" --name "$1" --kind zigbee --profile sonoff-dongle-p`, address, name)
		h.server.Awaits("serialspan devices", name)
	}
	for _, name := range []string{"by-pty", "by-tcp", "by-esphome"} {
		publish(name, "tcp://"+newGateway("tcp"))
	}
	publish("with-lines", "rfc2217://"+newGateway("telnet(rfc2217),tcp"))

	want("ser2net", "socket://"+newGateway("tcp"), "connected")
	h.server.Must("serialspan attach by-pty; serialspan attach by-tcp --tcp 127.0.0.1:6638")
	want("PTY", "/dev/serialspan/by-pty", "connected")
	want("TCP", "socket://127.0.0.1:6638", "connected")

	offers := h.offer(h.server, "by-esphome", "with-lines")
	want("ESPHome, RFC 2217", offers["with-lines"].url, "connected")
	want("ESPHome, raw TCP", offers["by-esphome"].url, "connected")
}
