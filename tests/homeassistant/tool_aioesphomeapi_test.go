package homeassistant

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
)

// TestToolAioesphomeapi uses a remote device with ESPHome's own client library, with and without a key.
func TestToolAioesphomeapi(t *testing.T) {
	t.Parallel()
	python := toolEnvironment.program(t, "python")
	for name, settings := range map[string]lab.Settings{
		"with key":    {"devices": []string{"generator"}},
		"without key": {"devices": []string{"generator"}, "key": "none"},
	} {
		t.Run(name, func(t *testing.T) {
			network, secret := lab.NewLink(t, "shed", "server"), lab.NewSecret(t)
			shed, server := network.Host("shed"), network.Host("server")
			generator := lab.NewUART(t, 0, func(e lab.UARTEvent) []byte { return []byte(e.Bytes) })
			lab.StartAgentWith(t, lab.AgentOptions{Host: shed, UARTs: []*lab.UART{generator}}, "shed", secret, lab.Settings{
				"devices": lab.Settings{"rules": []lab.Settings{{"match": lab.Settings{"path": generator.Path}, "name": "generator", "line": "9600n81"}}},
			})
			agent := lab.StartAgent(t, server, "server", secret, lab.Settings{
				"cluster": lab.Settings{"join": []string{shed.Addr.String()}}, "esphome": settings,
			})
			port := fmt.Sprint(observe.WaitOffered(t, agent).Port)
			offers, err := agent.Client().ESPHome(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			use := func(key string) ([]byte, error) {
				return shed.Command(t.Context(), "timeout", "120", python, "testdata/esphome_client.py", server.Addr.String(), port, key).CombinedOutput()
			}

			var seen struct {
				Ports    []string
				Entities int
				Statuses []int
				Data     string
			}
			out, err := use(offers.Key)
			if err := errors.Join(err, json.Unmarshal(out, &seen)); err != nil {
				t.Fatalf("run esphome_client.py: %v\n%s", err, out)
			}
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
			if offers.Key != "" {
				wantError = "InvalidEncryptionKeyAPIError"
			}
			if out, _ := use(strings.Repeat("A", 43) + "="); !strings.Contains(string(out), wantError) {
				t.Errorf("with a wrong key, the client does not raise %s:\n%s", wantError, out)
			}
		})
	}
}
