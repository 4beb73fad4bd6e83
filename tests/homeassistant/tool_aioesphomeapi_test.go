package homeassistant

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/nodejs"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/internal/zwavetest"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestToolAioesphomeapi uses a remote device and a remote Z-Wave stick with ESPHome's own client library, with and
// without a key. The library finds them by their mDNS names.
func TestToolAioesphomeapi(t *testing.T) {
	t.Parallel()
	lab.NeedTools(t, "node", "npm")
	python := toolEnvironment.program(t, "python")
	for name, settings := range map[string]lab.Settings{
		"with key":    {"devices": []string{"offered"}},
		"without key": {"devices": []string{"offered"}, "key": "none"},
	} {
		t.Run("serial "+name, func(t *testing.T) { useSerialProxy(t, python, settings) })
		t.Run("Z-Wave "+name, func(t *testing.T) { useZWaveProxy(t, python, settings) })
	}
}

func useSerialProxy(t *testing.T, python string, settings lab.Settings) {
	network := lab.NewLink(t, "shed", "server")
	generator := lab.NewUART(t, 0, func(e lab.UARTEvent) []byte { return []byte(e.Bytes) })
	rule := lab.Settings{"match": lab.Settings{"path": generator.Path}, "name": "offered", "line": "9600n81"}
	c := newESPHomeClient(t, python, network, rule, settings, generator)

	var seen struct {
		Ports    []string
		Entities int
		Statuses []int
		Data     string
	}
	c.use("serial", &seen)
	if !slices.Equal(seen.Ports, []string{"serial"}) || seen.Entities != 5 {
		t.Errorf("the client saw the ports %q and %d entities, want only serial, and 5", seen.Ports, seen.Entities)
	}
	const assumedSuccess = 1 // the only status other than 0 that is not an error
	if seen.Data != "ping" || slices.Max(seen.Statuses) > assumedSuccess {
		t.Errorf("the client read %q with the statuses %d, want ping without an error", seen.Data, seen.Statuses)
	}
	for _, e := range generator.History() {
		if e.Bytes != "" && e.Line.Baud != 4800 {
			t.Errorf("the device received %q at %v, want 4800 baud", e.Bytes, e.Line)
		}
	}

	// Home Assistant decides by the class of the error whether to ask for a key, or to remove it.
	wantError := "EncryptionPlaintextAPIError"
	if c.key != "" {
		wantError = "InvalidEncryptionKeyAPIError"
	}
	if _, log, _ := c.run("serial", strings.Repeat("A", 43)+"="); !strings.Contains(log, wantError) {
		t.Errorf("with a wrong key, the client does not raise %s:\n%s", wantError, log)
	}
}

func useZWaveProxy(t *testing.T, python string, settings lab.Settings) {
	const (
		home     = "7e570001"                        // the simulated stick's default
		response = "06" + "01080120" + home + "01ff" // an ACK, and a frame with the home ID and node ID 1
	)
	network := lab.NewLink(t, "shed", "server")
	stick := zwavetest.StartStick(t, network.Host("shed"), nodejs.ZWaveServerModules(t), 5555)
	rule := lab.Settings{"match": lab.Settings{"path": stick.Path}, "name": "offered", "kind": "zwave"}
	c := newESPHomeClient(t, python, network, rule, settings)
	wait.For(t, "the agent to learn the home ID", func() error {
		if offer := observe.OfferedBy(t, c.agent); offer.Network == "" {
			return fmt.Errorf("it offers %+v", offer)
		}
		return nil
	})

	var seen struct {
		Features   int
		Home, Data string
		Statuses   []int
	}
	c.use("zwave", &seen)
	if seen.Features != 1 || seen.Home != home {
		t.Errorf("the client saw the features %d and the home ID %s, want 1 (enabled) and %s", seen.Features, seen.Home, home)
	}
	if seen.Data != response || !slices.Equal(seen.Statuses, []int{0, 0}) {
		t.Errorf("the client read %s with the statuses %d, want %s without an error", seen.Data, seen.Statuses, response)
	}
}

// esphomeClient runs esphome_client.py against the only device that an agent offers.
type esphomeClient struct {
	t      *testing.T
	python string
	host   *lab.Host
	agent  *lab.Agent
	key    string
}

// newESPHomeClient publishes a device on shed, and offers it on server. The client runs on shed.
func newESPHomeClient(t *testing.T, python string, network *lab.Network, rule, settings lab.Settings, uarts ...*lab.UART) *esphomeClient {
	shed, secret := network.Host("shed"), lab.NewSecret(t)
	lab.StartAgentWith(t, lab.AgentOptions{Host: shed, UARTs: uarts}, "shed", secret, lab.Settings{
		"devices": lab.Settings{"rules": []lab.Settings{rule}},
	})
	agent := lab.StartAgent(t, network.Host("server"), "server", secret, lab.Settings{
		"cluster": lab.Settings{"join": []string{shed.Addr.String()}}, "esphome": settings,
	})
	observe.WaitOffered(t, agent)
	offers, err := agent.Client().ESPHome(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return &esphomeClient{t: t, python: python, host: shed, agent: agent, key: offers.Key}
}

// run returns the client's standard output and standard error.
func (c *esphomeClient) run(proxy, key string) (out []byte, log string, err error) {
	offer := observe.OfferedBy(c.t, c.agent)
	cmd := c.host.Command(c.t.Context(), "timeout", "120",
		c.python, "testdata/esphome_client.py", proxy, offer.Host+".local", fmt.Sprint(offer.Port), key)
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err = cmd.Output()
	return out, stderr.String(), err
}

// use runs the client with the right key, and decodes its output into seen.
func (c *esphomeClient) use(proxy string, seen any) {
	c.t.Helper()
	out, log, err := c.run(proxy, c.key)
	if err := errors.Join(err, json.Unmarshal(out, seen)); err != nil {
		c.t.Fatalf("run esphome_client.py: %v\n%s%s", err, out, log)
	}
	c.t.Logf("%s", out)
}
