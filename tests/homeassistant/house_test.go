package homeassistant

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/manual"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/internal/recipe"
	"github.com/serialspan/serialspan/tests/wait"
)

// The pages from which the tests take their commands and options.
const (
	homeAssistantPage = "docs/home-assistant.md"
	metersPage        = manual.MetersPage
	modbusPage        = manual.ModbusPage
	zwavePage         = "docs/zwave.md"
)

// quote returns the first group of a pattern's first match on a page of the manual.
func quote(t *testing.T, page, pattern string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(lab.Root(t), page))
	if err != nil {
		t.Fatal(err)
	}
	match := regexp.MustCompile(pattern).FindSubmatch(text)
	if match == nil {
		t.Fatalf("%s does not match %q", page, pattern)
	}
	return string(match[1])
}

// house is two hosts on one Ethernet segment, with no route to anywhere else.
type house struct {
	t            *testing.T
	built        time.Time
	network      *lab.Network
	shed, server recipe.FreshHost

	adapters []*adapter
	devices  sync.WaitGroup // the goroutines of the simulated devices

	shedBridge   *service   // the agent or ser2net
	serverAgent  *service   // nil in a house with ser2net
	serverKeeper *service   // keeps PTYs open while serverAgent restarts, in place of systemd
	programs     []*service // the other programs on server that use devices

	hass                   *hass
	sensorYAML, modbusYAML string // the items of two lists in configuration.yaml
	esphomeYAML            string // more keys for the agent's section esphome
	paths                  []*namedPath
}

func newHouse(t *testing.T) *house {
	lab.NeedRoot(t)
	lab.NeedTools(t, "node", "npm", "ser2net")
	installedPython(t)

	h := &house{t: t, built: time.Now(), network: lab.NewLink(t, "shed", "server")}
	r := recipe.WithoutPage(t, h.network)
	h.shed, h.server = recipe.NewFreshHost(r, "shed"), recipe.NewFreshHost(r, "server")
	for _, host := range []recipe.FreshHost{h.shed, h.server} {
		host.Namespace.IP("route add 224.0.0.0/4 dev eth0") // Home Assistant finds its interface for mDNS by this route
	}
	t.Cleanup(func() {
		for _, a := range h.adapters {
			a.close()
		}
		h.devices.Wait()
	})
	return h
}

func (h *house) add(name string, p path) *namedPath {
	added := &namedPath{path: p, name: name}
	h.paths = append(h.paths, added)
	return added
}

func (h *house) startHass() {
	var lists string
	if h.sensorYAML != "" {
		lists += "sensor:\n" + h.sensorYAML
	}
	if h.modbusYAML != "" {
		lists += "modbus:\n" + h.modbusYAML
	}
	h.hass = startHass(h.t, h.server, lists)
}

// startAgents creates a cluster of both hosts.
func (h *house) startAgents() {
	h.shed.Must("serialspan init --name shed")
	h.shedBridge = startService(h.shed, "serialspan", "agent")
	awaitAgent(h.shed)

	h.server.Must(`serialspan join "$0" --name server`, observe.Invitation.FindString(h.shed.Output("serialspan invite")))
	keeper := quote(h.t, "docs/outages.md", "`(SERIALSPAN_KEEPER=.*?)`")
	h.serverKeeper = startService(h.server, keeper, "serialspan", "keep")
	h.serverAgent = startService(h.server, keeper, "serialspan", "agent")
	awaitAgent(h.server)
}

func awaitAgent(host recipe.FreshHost) {
	host.Awaits("serialspan nodes >/dev/null && echo is-running", "is-running")
}

// publish runs the publish command that a page has for a device, with a different adapter and name.
func (h *house) publish(page, device string, a *adapter, name string) {
	h.t.Helper()
	options := quote(h.t, page, `sudo serialspan publish ttyUSB0 --name `+device+` (.*)`)
	h.shed.Must(fmt.Sprintf("serialspan publish %s --name %s %s", a.node, name, options))
	h.server.Awaits("serialspan devices", name)
}

// publishPlain publishes an adapter with only a name and line settings.
func (h *house) publishPlain(a *adapter, name string) {
	h.t.Helper()
	h.shed.Must("serialspan publish $0 --name $1 --line 9600n81", a.node, name)
	h.server.Awaits("serialspan devices", name)
}

// attach runs the first attach command on a page that matches a pattern. renames has pairs of old and new text.
func (h *house) attach(page, pattern string, renames ...string) {
	h.t.Helper()
	command := quote(h.t, page, "(?m)(serialspan attach "+pattern+"[^`#\n]*)")
	h.server.Must(strings.NewReplacer(renames...).Replace(command))
}

// offer is a device that an agent offers through ESPHome.
type offer struct{ name, mac, key, url string }

// offer offers devices on a host, as the manual says. It returns them by name.
func (h *house) offer(host recipe.FreshHost, names ...string) map[string]offer {
	h.t.Helper()
	block := manual.FirstBlock(h.t, homeAssistantPage, "yaml config").Text + h.esphomeYAML
	host.EditConfig(regexp.MustCompile(`\[.*\]`).ReplaceAllString(block, "["+strings.Join(names, ", ")+"]"))

	offers := map[string]offer{}
	wait.For(h.t, "the offers of "+host.Namespace.Name, wait.Every(pollInterval, func() error {
		printed := host.Output("serialspan esphome --json")
		var answer client.ESPHomeAnswer
		err := json.Unmarshal([]byte(printed), &answer)
		for _, d := range answer.Devices {
			if d.State == client.ESPHomeOffered {
				offers[d.Device] = offer{name: d.Device, mac: d.MAC, key: answer.Key, url: d.URL}
			}
		}
		if len(offers) < len(names) {
			return fmt.Errorf("serialspan esphome prints %s (%v)", printed, err)
		}
		return nil
	}))
	return offers
}

// pick adds a discovered device to Home Assistant, and returns its URL in the list of serial ports.
func (h *house) pick(o offer) string { return h.hass.listedPort(h.hass.addDiscovered(o)) }

// ser2netPort returns the TCP port at which ser2net serves an adapter.
func ser2netPort(a *adapter) string { return strconv.Itoa(7000 + a.number) }

// ser2netAddress returns the HOST:PORT at which ser2net serves an adapter.
func (h *house) ser2netAddress(a *adapter) string {
	return h.shed.Namespace.Addr.String() + ":" + ser2netPort(a)
}

// startSer2net serves all adapters with ser2net. A new client replaces the old one, as with an agent.
func (h *house) startSer2net() {
	const connection = `connection: &%[1]s
  accepter: tcp,%[2]s
  connector: serialdev(nouucplock),/dev/%[1]s,115200n81,local
  options: {kickolduser: true, chardelay: false}
`
	var text string
	for _, a := range h.adapters {
		text += fmt.Sprintf(connection, a.node, ser2netPort(a))
	}
	h.shed.Must(`printf %s "$0" >ser2net.yaml`, text)
	h.shedBridge = startService(h.shed, "ser2net", "-n", "-d", "-c", "ser2net.yaml")
}
