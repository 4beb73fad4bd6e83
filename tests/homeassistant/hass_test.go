package homeassistant

import (
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/internal/recipe"
	"github.com/serialspan/serialspan/tests/wait"
)

// baseConfiguration is the part of default_config that concerns serial devices.
const baseConfiguration = `frontend:
api:
config:
usb:
zeroconf:
`

// The account that onboarding creates.
const username, password = "owner", "only-for-this-test"

// pollInterval is the time between requests while a test waits for Home Assistant.
const pollInterval = 250 * time.Millisecond

// hass is an unmodified Home Assistant Core on a host.
type hass struct {
	*api
	t       *testing.T
	service *service
	watcher *watcher
}

// startHass starts a new Home Assistant with more lines in its configuration.yaml, and completes its onboarding.
func startHass(t *testing.T, host recipe.FreshHost, configuration string) *hass {
	dir := filepath.Join(host.Home, "homeassistant")
	host.Must(`mkdir "$0"`, dir)
	if err := os.WriteFile(filepath.Join(dir, "configuration.yaml"), []byte(baseConfiguration+configuration), 0o600); err != nil {
		t.Fatal(err)
	}

	h := &hass{api: newAPI(host.Namespace), t: t}
	h.watcher = newWatcher(h.api)
	h.service = startService(host, installedPython(t), "-m", "homeassistant", "--skip-pip", "--config", dir)
	t.Cleanup(func() {
		h.watcher.stop()
		if missing := importError.FindString(h.service.output.String()); missing != "" {
			t.Errorf("Home Assistant lacks a package; add its integration to testdata/lock.py: %s", missing)
		}
	})

	h.onboard()
	h.awaitRunning()
	return h
}

var importError = regexp.MustCompile(`.*(ImportError|No module named).*`)

func (h *hass) post(path string, body, result any) {
	h.t.Helper()
	if err := h.request(h.t.Context(), http.MethodPost, path, body, result); err != nil {
		h.t.Fatal(err)
	}
}

func (h *hass) await(what string, check func() error) {
	h.t.Helper()
	wait.For(h.t, what, wait.Every(pollInterval, func() error {
		if h.service.hasExited() {
			h.t.Fatal("Home Assistant has exited")
		}
		return check()
	}))
}

// onboard makes the requests of the frontend's first pages, and obtains a token.
func (h *hass) onboard() {
	h.await("onboarding", func() error { return h.request(h.t.Context(), http.MethodGet, "/api/onboarding", nil, nil) })

	const clientID = origin + "/"
	var granted struct {
		Code  string `json:"auth_code"`
		Token string `json:"access_token"`
	}
	h.post("/api/onboarding/users", object{"client_id": clientID, "name": "Owner", "username": username, "password": password, "language": "en"}, &granted)
	h.post("/auth/token", url.Values{"grant_type": {"authorization_code"}, "code": {granted.Code}, "client_id": {clientID}}, &granted)
	h.token = granted.Token
	h.post("/api/onboarding/core_config", object{}, nil)
	h.post("/api/onboarding/analytics", object{}, nil)
	h.post("/api/onboarding/integration", object{"client_id": clientID, "redirect_uri": clientID}, nil)

	// The first token expires after 30 minutes.
	if err := h.ask(h.t.Context(), object{"type": "auth/long_lived_access_token", "client_name": "test", "lifespan": 1}, &h.token); err != nil {
		h.t.Fatal(err)
	}
}

// awaitRunning waits until Home Assistant has set up its integrations, and starts watching it.
func (h *hass) awaitRunning() {
	h.t.Helper()
	var config struct {
		State      string
		IsRecovery bool `json:"recovery_mode"`
	}
	h.await("Home Assistant to start", func() error {
		err := h.request(h.t.Context(), http.MethodGet, "/api/config", nil, &config)
		if err == nil && config.State != "RUNNING" {
			return fmt.Errorf("its state is %s", config.State)
		}
		return err
	})
	if config.IsRecovery {
		h.t.Fatal("Home Assistant has started in recovery mode")
	}
	if err := h.watcher.start(h.t.Context()); err != nil {
		h.t.Fatal(err)
	}
}

func (h *hass) stop() {
	h.watcher.stop()
	h.service.stop()
}

func (h *hass) kill() {
	h.watcher.stop()
	h.service.kill()
}

func (h *hass) start() {
	h.t.Helper()
	h.service.start()
	h.awaitRunning()
}

// The routes of the dialogs that add an integration, and that change its options.
const (
	configFlows  = "/api/config/config_entries/flow"
	optionsFlows = "/api/config/config_entries/options/flow"
)

// flowStep is a page of a dialog, or its result.
type flowStep struct {
	Flow   string `json:"flow_id"`
	Type   string
	Step   string `json:"step_id"`
	Reason string
	Errors object
	Result struct {
		Entry string `json:"entry_id"`
	}
}

// addIntegration fills in an integration's dialog, with one input for each page. It returns the new config entry.
func (h *hass) addIntegration(domain string, inputs ...object) string {
	h.t.Helper()
	return h.runFlow(configFlows, domain, inputs...)
}

func (h *hass) runFlow(route, handler string, inputs ...object) string {
	h.t.Helper()
	var first flowStep
	h.post(route, object{"handler": handler}, &first)
	return h.finishFlow(route, first.Flow, inputs...)
}

func (h *hass) finishFlow(route, flow string, inputs ...object) string {
	h.t.Helper()
	var step flowStep
	for _, input := range inputs {
		step = flowStep{}
		h.post(route+"/"+flow, input, &step)
	}
	if step.Type != "create_entry" {
		h.t.Fatalf("after the inputs %v, the dialog is at %+v; want it to be finished", inputs, step)
	}
	return step.Result.Entry
}

// addDiscovered waits until mDNS has discovered an offered device, and adds it with its key. It returns the new
// config entry.
func (h *hass) addDiscovered(o offer) string {
	h.t.Helper()
	var flow string
	h.await("the discovery of "+o.name, func() error {
		var flows []struct {
			Flow    string `json:"flow_id"`
			Handler string
			Context struct {
				Source string
				MAC    string `json:"unique_id"`
			}
		}
		err := h.ask(h.t.Context(), object{"type": "config_entries/flow/progress"}, &flows)
		for _, f := range flows {
			if f.Handler == "esphome" && f.Context.Source == "zeroconf" && f.Context.MAC == o.mac {
				flow = f.Flow
				return nil
			}
		}
		return fmt.Errorf("discovered are %+v (%v)", flows, err)
	})
	return h.finishFlow(configFlows, flow, object{}, object{"noise_psk": o.key})
}

// listedPort waits until the list of serial ports has the device of an ESPHome config entry, and returns its URL.
func (h *hass) listedPort(entry string) (port string) {
	h.t.Helper()
	h.await("the list of serial ports", func() error {
		var ports []struct{ Device string }
		err := h.ask(h.t.Context(), object{"type": "usb/list_serial_ports"}, &ports)
		for _, p := range ports {
			if strings.Contains(p.Device, entry) {
				port = p.Device
				return nil
			}
		}
		return fmt.Errorf("it has %v (%v), and none of the entry %s", ports, err, entry)
	})
	return port
}

// entityOf waits until a config entry has an entity whose ID matches a pattern, and returns that ID.
func (h *hass) entityOf(entry, pattern string) (id string) {
	h.t.Helper()
	h.await("the entity "+pattern, func() error {
		var entities []struct {
			ID    string `json:"entity_id"`
			Entry string `json:"config_entry_id"`
		}
		err := h.ask(h.t.Context(), object{"type": "config/entity_registry/list"}, &entities)
		var have []string
		for _, e := range entities {
			if e.Entry != entry {
				continue
			}
			if regexp.MustCompile(pattern).MatchString(e.ID) {
				id = e.ID
				return nil
			}
			have = append(have, e.ID)
		}
		return fmt.Errorf("the entry has %v (%v)", have, err)
	})
	return id
}
