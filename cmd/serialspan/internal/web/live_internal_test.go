package web

import (
	"bytes"
	"context"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/control/controltest"
	"github.com/serialspan/serialspan/mesh/identity"
)

// slowAgent has one member with a round-trip time of 3 s. Fetching its report takes two round trips.
type slowAgent struct {
	controltest.Agent
	state client.NodeState
}

func (a *slowAgent) Nodes() []client.Node { return []client.Node{{State: a.state, RTT: 3000}} }

func (a *slowAgent) Reports(ctx context.Context) map[identity.NodeID][]client.DeviceReport {
	select {
	case <-ctx.Done():
		return nil
	case <-time.After(6 * time.Second):
		return map[identity.NodeID][]client.DeviceReport{{2}: {{Device: "lock"}}}
	}
}

// A device's page shows access rules only for local devices that are plugged in. They must not be shown for a
// remote device with the same name, and an unplugged device must not appear unrestricted.
func TestPageOfADeviceHasItsAccess(t *testing.T) {
	limited := client.PortAccess{Allow: "attic", AllowRead: "all", By: "devices.rules[0].allow"}
	l := newLive(&controltest.Agent{Serial: []client.SerialPort{{Device: "lock", Access: limited}, {Device: "meter"}, {}}})
	here, there := "@"+controltest.ID(1).String(), "@"+controltest.ID(2).String()
	for device, want := range map[string]*client.PortAccess{"lock" + here: &limited, "meter" + here: {}, "lock" + there: nil, "unplugged" + here: nil} {
		page := l.devicePage(t.Context(), device, func(context.Context, string) (client.DeviceReport, error) { return client.DeviceReport{}, nil })
		if have := page.(devicePage).Access; !reflect.DeepEqual(have, want) {
			t.Errorf("%s: the access is %+v, want %+v", device, have, want)
		}
	}
}

type offeringAgent struct{ controltest.Agent }

func (*offeringAgent) ESPHome() client.ESPHomeAnswer {
	offer := client.ESPHomeDevice{Device: "lock", Addresses: []string{"192.0.2.7:6060"}, URL: "esphome://192.0.2.7:6060?key=SECRET"}
	return client.ESPHomeAnswer{Key: "SECRET", Devices: []client.ESPHomeDevice{offer}}
}

func TestPageGetsOfferWithoutKey(t *testing.T) {
	l := newLive(&offeringAgent{})
	l.refresh(t.Context(), nil, false)
	var sent bytes.Buffer
	l.writeChanges(&sent, "", 0)
	if text := sent.String(); !strings.Contains(text, "192.0.2.7:6060") || strings.Contains(text, "SECRET") {
		t.Errorf("the page received %s, want the offer's address without the key", text)
	}
}

func TestPageWaitsForASlowMachine(t *testing.T) {
	for state, want := range map[client.NodeState]bool{client.NodeAlive: true, client.NodeSilent: false} {
		synctest.Test(t, func(t *testing.T) {
			l := newLive(&slowAgent{state: state})
			l.refresh(t.Context(), nil, true)
			if have := string(l.parts["reports"].text); strings.Contains(have, "lock") != want {
				t.Errorf("with the host %s, the reports are %s; want lock included = %v", state, have, want)
			}
		})
	}
}
