package homeassistant

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
)

// TestHomeAssistantFragilePaths covers the paths that the manual advises against, as far as they work. Each house
// ends with the fault that the manual warns of, so a release of Home Assistant that has fixed it fails this test.
func TestHomeAssistantFragilePaths(t *testing.T) {
	t.Parallel()
	t.Run("serialspan", func(t *testing.T) {
		h := newHouse(t)
		meter, scale := h.newMeter(), h.newScale()
		h.startAgents()
		h.publish(metersPage, "meter", meter, "offered-meter")
		h.publish(metersPage, "meter", scale, "scale")
		h.attach(homeAssistantPage, "garage-zigbee --tcp", "garage-zigbee", "scale")
		port := quote(t, homeAssistantPage, `attach garage-zigbee --tcp :(\d+)`)
		lines := h.configureSerialSensor("scale", "socket://127.0.0.1:"+port)
		h.add("Raw Serial, TCP", lines)
		h.startHass()
		lines.wantEachReading()

		h.add("DSMR, ESPHome", h.addDSMR(meter, h.pick(h.offer(h.server, "offered-meter")["offered-meter"])))
		h.live([]event{setUp, {"open in an outage", reopenMeterInOutage}}, t.Errorf)

		h.serverAgent.stop()
		h.serverAgent.start()
		awaitAgent(h.server)
		lines.wantEachReading()

		h.serverKeeper.stop()
		h.serverAgent.stop()
		h.hass.watcher.takeSlowest()
		lab.Pass(t, 2*stuckAfter)
		if slowest := h.hass.watcher.takeSlowest(); slowest >= stuckAfter {
			t.Errorf("Home Assistant did not respond for %v after the agent had stopped, want less than %v", slowest, stuckAfter)
		}
	})

	t.Run("ser2net", func(t *testing.T) {
		h := newHouse(t)
		scale := h.newScale()
		h.startSer2net()
		lines := h.configureSerialSensor("scale", "socket://"+h.ser2netAddress(scale))
		h.startHass()
		lines.wantEachReading()

		h.shedBridge.stop()
		h.awaitFreeze()
	})
}

// reopenMeterInOutage makes DSMR open its port while shed is unreachable. It does that by itself in an outage of a
// few minutes, and gives up for good unless the error is one that it expects.
func reopenMeterInOutage(h *house) {
	defer h.network.Cut(h.t, h.shed.Namespace, lab.Unplug)()
	var entries []struct {
		ID string `json:"entry_id"`
	}
	if err := h.hass.ask(h.t.Context(), object{"type": "config_entries/get", "domain": "dsmr"}, &entries); err != nil {
		h.t.Fatal(err)
	}
	h.hass.post("/api/config/config_entries/entry/"+entries[0].ID+"/reload", nil, nil)
	observe.AwaitPrinted(h.t, "the agent on server", h.serverAgent.output.String, "client could not open the device")
}

// awaitFreeze waits until Home Assistant's event loop is stuck.
func (h *house) awaitFreeze() {
	h.hass.await("Raw Serial to freeze Home Assistant", func() error {
		if slowest := h.hass.watcher.takeSlowest(); slowest < stuckAfter {
			return fmt.Errorf("it has responded within %v, so the manual's warning may be outdated", slowest)
		}
		return nil
	})
}

// wantEachReading checks that each of the next readings becomes a state.
func (s sensor) wantEachReading() {
	t := s.house.t
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), recoveryLimit)
	defer cancel()
	if err := s.follow(ctx, time.Now()); err != nil {
		t.Fatal(err)
	}
	skipped := len(s.house.hass.watcher.history(s.entity)) - 1
	if err := s.follow(ctx, time.Now().Add(3*time.Second)); err != nil {
		t.Fatal(err)
	}

	states := s.house.hass.watcher.history(s.entity)[skipped:]
	first, _ := s.parse(states[0].value) // follow has parsed it
	for i, state := range states {
		if reading, err := s.parse(state.value); err != nil || reading != first+i {
			t.Fatalf("%s had the states %v, want one for each reading", s.entity, states)
		}
	}
}
