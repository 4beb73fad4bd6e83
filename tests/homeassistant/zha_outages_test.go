package homeassistant

import (
	"os"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/zigbeestick"
	"github.com/serialspan/serialspan/tests/internal/zigbeetest"
)

// zhaRoute is one way from ZHA to a Silicon Labs stick.
type zhaRoute struct {
	via    string // "ser2net", "esphome", "pty" or "tcp"
	assist bool
}

func (r zhaRoute) String() string {
	if r.assist {
		return r.via + "-assist"
	}
	return r.via
}

// TestZHAOutages measures what an outage costs on each route, and then replugs the stick. ZHA takes only one stick, so
// each route has its own house. With SERIALSPAN_SOAK, it makes the table in docs/performance.md, and plays the whole
// bad week.
func TestZHAOutages(t *testing.T) {
	t.Parallel()
	lengths, events := []time.Duration{20 * time.Second}, []event{shortReplug}
	if os.Getenv("SERIALSPAN_SOAK") != "" {
		lengths = []time.Duration{3 * time.Second, 20 * time.Second, 20 * time.Second, 20 * time.Second, 35 * time.Second, time.Minute}
		events = week
	}

	for _, route := range []zhaRoute{{"ser2net", false}, {"esphome", false}, {"esphome", true}, {"pty", false}, {"pty", true}, {"tcp", false}, {"tcp", true}} {
		t.Run(route.String(), func(t *testing.T) {
			t.Parallel()
			h, z := newZHAHouse(t, route)
			report := t.Errorf
			if route.via == "ser2net" {
				report = t.Logf
			}

			for _, length := range lengths {
				cost := h.measureOutage(z, length, report)
				t.Logf("%s\n%v | %v | %v", zigbeetest.Columns, route, length, cost)
				if length >= 20*time.Second && cost.IsHarmless() {
					t.Errorf("no command has failed, so the network was not cut")
				}
				if route.assist && length <= assistedOutage && (!cost.IsSurvived() || len(cost.Late) > 0) {
					report("an outage of %v has cost a reset or a report, or a failed command was executed", length)
				}
			}
			h.live(events, report)
		})
	}
}

// assistedOutage is the longest outage that ZHA must survive with the assist.
const assistedOutage = 35 * time.Second

// newZHAHouse sets up a house with only ZHA, as the manual says.
func newZHAHouse(t *testing.T, route zhaRoute) (*house, *zhaPath) {
	h := newHouse(t)
	stick := h.newZigbeeStick(dongleE)
	if route.via == "ser2net" {
		h.startSer2net()
	} else {
		h.startAgents()
		h.publishZigbee(stick)
	}
	h.startHass()

	var port, options string
	if route.assist {
		options = " " + quote(t, zigbeePage, "`(--assist .*?)`")
	}
	switch route.via {
	case "ser2net":
		port = "socket://" + h.ser2netAddress(stick.adapter)
	case "pty":
		h.attach(zigbeePage, "garage-zigbee", "garage-zigbee", "garage-zigbee"+options)
		port = quote(t, zigbeePage, "enter `(/dev/.*?)` in ZHA")
	case "tcp":
		h.attach(homeAssistantPage, "garage-zigbee --tcp", "garage-zigbee", "garage-zigbee"+options)
		port = "socket://127.0.0.1:" + quote(t, homeAssistantPage, "`socket://HOST:(\\d+)` in ZHA")
	case "esphome":
		if route.assist {
			h.esphomeYAML = "  assist: zigbee\n"
		}
		port = h.pick(h.offer(h.server, "garage-zigbee")["garage-zigbee"])
	}

	z := h.addZHA(stick, port)
	h.add("ZHA", z)
	return h, z
}

// measureOutage cuts the network while the stick sends five reports a second, and ZHA one command a second. It counts
// from the start of the outage until ZHA works again, and calls report if it does not.
func (h *house) measureOutage(z *zhaPath, length time.Duration, report func(format string, args ...any)) (cost zigbeetest.Cost) {
	// ZHA's watchdog runs every 10 s, and adds up its failures until it succeeds. So it must run between two outages.
	const lead = 6 * time.Second // of undisturbed traffic, before and after
	z.stick.radio.SetRate(5)
	commands := startCommands(h, z)
	lab.Pass(h.t, lead)

	from := zigbeestick.Now()
	h.network.CutOff(h.t, h.shed.Namespace, lab.Unplug, length)
	if r := h.awaitRecovery()[0]; r.err != nil {
		report("after an outage of %v: %v", length, r.err)
		defer h.restartPrograms() // so that the next outage is measured by itself
	}
	until := zigbeestick.Now()
	events := commands.stop()
	lab.Pass(h.t, lead)
	z.stick.radio.SetRate(0)

	for _, s := range h.hass.watcher.history(z.meter) {
		if n, err := strconv.ParseFloat(s.value, 64); err == nil {
			events = append(events, zigbeestick.Event{What: zigbeetest.HostReport, N: int(n)})
		}
	}
	cost.Add(zigbeetest.NewTimeline(slices.Concat(events, z.stick.radio.Events())), from, until)
	return cost
}

// commander sends a numbered command each second, without waiting for earlier ones.
type commander struct {
	stopped chan struct{}
	running sync.WaitGroup

	mu     sync.Mutex
	events []zigbeestick.Event
}

func startCommands(h *house, z *zhaPath) *commander {
	c := &commander{stopped: make(chan struct{})}
	c.running.Go(func() {
		for n := h.reading(time.Now()); ; n++ { // the numbers of different outages differ
			c.running.Go(func() {
				c.note(zigbeetest.HostAsked, n)
				c.note(zigbeetest.HostWritten, n)
				if z.sendNumbered(h.t.Context(), n) != nil {
					c.note(zigbeetest.HostFailed, n)
				}
			})
			select {
			case <-time.After(time.Second):
			case <-c.stopped:
				return
			}
		}
	})
	return c
}

func (c *commander) note(what zigbeestick.What, n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.events = append(c.events, zigbeestick.Event{What: what, N: n, At: zigbeestick.Now()})
}

// stop waits for the outcome of all commands, and returns their events.
func (c *commander) stop() []zigbeestick.Event {
	close(c.stopped)
	c.running.Wait()
	return c.events
}
