package homeassistant

import (
	"bufio"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/haapp"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/nodejs"
)

// startApp starts the Home Assistant app on server, with the options that it has after its installation. It returns
// the path of its log.
func (h *house) startApp() (log string) {
	app, config := haapp.NewOn(h.t, h.server.Namespace), haapp.ReadConfig(h.t)
	options, err := json.Marshal(config.Options)
	if err == nil {
		err = os.WriteFile(filepath.Join(app.Data, "options.json"), options, 0o600)
	}
	if err != nil {
		h.t.Fatal(err)
	}

	var args []string
	for name, value := range config.Environment {
		args = append(args, name+"="+strings.Replace(value, "/data", app.Data, 1))
	}
	log = filepath.Join(app.Data, "log")
	h.programs = append(h.programs, startService(h.server, append(args, "sh", "-c", `exec serialspan agent 2>>"$0"`, log)...))
	h.server.Awaits("cat "+log, "served by HTTP")
	return log
}

// browse starts steps of clients/ingress.cjs in the app's page. It returns a function that waits for the text of the
// next step "copy".
func (h *house) browse(steps ...string) (copied func() string) {
	t := h.t
	args := append([]string{"172.30.32.2", "172.30.32.1", t.ArtifactDir()}, steps...)
	browser := nodejs.Command(t.Context(), t, h.server.Namespace, nodejs.Modules(t), "ingress.cjs", args...)
	browser.Stderr = t.Output()
	out, err := browser.StdoutPipe()
	if err == nil {
		err = browser.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = browser.Wait() }) // after a failure, a text is missing

	lines := bufio.NewReader(out)
	return func() (text string) {
		t.Helper()
		line, _ := lines.ReadBytes('\n')
		if err := json.Unmarshal(line, &text); err != nil {
			t.Fatalf("the browser printed %q: %v", line, err)
		}
		t.Logf("copied %s", text)
		return text
	}
}

// attachSteps presses Attach on a device's page, and copies what to enter in its program.
func attachSteps(device, program string, labels ...string) []string {
	steps := []string{"device " + device, "press Attach", "choose " + program, "press Attach", "see Attached " + device}
	for _, label := range labels {
		steps = append(steps, "copy "+label)
	}
	return append(steps, "screenshot "+device, "press Close", "follow All devices")
}

// addESPHome adds the ESPHome integration by host and port, and returns its config entry.
func (h *house) addESPHome(host, port string) string {
	number, err := strconv.Atoi(port)
	if err != nil {
		h.t.Fatal(err)
	}
	return h.hass.addIntegration("esphome", object{"host": host, "port": number})
}

// TestHomeAssistantApp sets up a house from the app's page, and with one command on the sticks' host. Nobody edits the
// app's options or restarts it. Everything must then return after a power cut.
func TestHomeAssistantApp(t *testing.T) {
	t.Parallel()
	lab.NeedTools(t, "chromium", "unshare")
	h := newHouse(t)
	meter, inverter := h.newMeter(), h.newUnit(inverterOffsets)
	stick, zigbee := h.newStick(), h.newZigbeeStick(zbt2)
	h.shed.InstallService()
	log := h.startApp()

	copied := h.browse(slices.Concat(
		[]string{"see This app is the only host", "screenshot first", "press Add a host", "dialog Sign in", "screenshot sign-in", "code " + log},
		[]string{"see expires in 15 min", "screenshot invitation", "copy command", "see shed has joined", "see inverter", "screenshot joined", "press Close"},
		attachSteps("shed-zwave", "Z-Wave", "host", "port", "URL"), attachSteps("shed-zigbee", "ZHA", "host", "port"),
		attachSteps("meter", "DSMR", "address"), attachSteps("inverter", "Modbus integration", "YAML"),
	)...)

	term := h.shed.OnTerminal("unshare --uts sh -c 'hostname shed; " + copied() + "'; echo exit $?")
	term.Answer("start the agent now", "")
	h.shedBridge = startService(h.shed, "serialspan", "agent")
	for _, answers := range [][3]string{{"meter", "1", ""}, {"inverter", "2", "9600n81"}} {
		term.Answer("to publish one", "1")
		term.Answer("name for it", answers[0])
		term.Answer("what is connected", answers[1])
		term.Answer("line settings", answers[2])
	}
	term.Await("exit 0")

	zwaveHost, zwavePort, zwaveURL := copied(), copied(), copied()
	zigbeeHost, zigbeePort := copied(), copied()
	meterAddress := copied()
	_, connection, _ := strings.Cut(copied(), "\n    ")

	h.add(modbusByTCP, h.configureModbus("inverter", inverter, connection))
	h.startHass()
	h.add(dsmrByTCP, h.addDSMR(meter, meterAddress))
	h.addESPHome(zwaveHost, zwavePort)
	h.add(zwaveByNetwork, h.addZWave(stick, zwaveURL))
	h.add(zhaByNetwork, h.addZHA(zigbee, h.hass.listedPort(h.addESPHome(zigbeeHost, zigbeePort))))

	powerCut := event{"power cut", func(h *house) {
		h.cutPower()
		h.bootShed()
		h.bootServer()
	}}
	h.live([]event{setUp, powerCut}, t.Errorf)
}
