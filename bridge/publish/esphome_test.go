package publish_test

import (
	"bytes"
	"encoding/base64"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/registry"
)

const espUARTAddress, espUSBAddress = "esphome://esp:6053/uart", "esphome://esp:6053/usb"

var (
	espKey, espOtherKey = bytes.Repeat([]byte{7}, 32), bytes.Repeat([]byte{8}, 32)
	espStick            = [2]uint64{0x303a, 0x4001}
	espStickProfile     = profile.Profile{
		Name: "fast-stick", Kind: "zigbee", Matches: []profile.Match{{VID: "303a", PID: "4001", Product: "a stick"}},
		Line: line.Settings{Baud: 460800, DataBits: 8, Flow: line.FlowRTSCTS},
	}
)

// proxyHost is an owner next to a strictESP.
type proxyHost struct {
	*bridgetest.Fixture
	esp    *strictESP
	config publish.Config
}

// withProxy runs test in virtual time. The device has the given key, and the host has the rules.
func withProxy(t *testing.T, key []byte, rules []profile.Rule, test func(t *testing.T, h *proxyHost)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		h := &proxyHost{esp: &strictESP{t: t, key: key, adapter: espStick}}
		h.config = publish.Config{
			Policy: profile.Policy{Rules: rules, Profiles: []profile.Profile{espStickProfile}},
			Ports:  publish.Ports{Dial: h.esp.dial}, KeyDir: filepath.Join(t.TempDir(), "keys"),
			OnAdapters: func(all publish.Adapters) { h.esp.do(func() { h.config.Adapters = all }) },
		}
		h.Fixture = bridgetest.NewFixture(t, h.config)
		defer h.Close()
		h.pass(time.Second)
		test(t, h)
	})
}

func uartRule(baud uint32) []profile.Rule {
	return []profile.Rule{{Match: profile.Match{Path: espUARTAddress}, Name: "dev", Line: line.Settings{Baud: baud, DataBits: 8}}}
}

func (*proxyHost) pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

// wantProblem checks that the problems contain each text, or that there is no problem if no text is given.
func (h *proxyHost) wantProblem(texts ...string) {
	h.T.Helper()
	h.pass(10 * time.Second)
	got := strings.Join(h.Publisher.Problems(), "\n")
	if (got == "") != (len(texts) == 0) || slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(got, text) }) {
		h.T.Errorf("got the problems %q, want %q", got, texts)
	}
}

func (h *proxyHost) storedKeys() int {
	files, _ := os.ReadDir(h.config.KeyDir)
	return len(files)
}

func (h *proxyHost) publishWithKey(port, name string, key []byte) error {
	_, err := h.Publisher.Proxies.PublishWithKey(h.Ctx, port, profile.Choice{Name: name}, key)
	return err
}

func wantRefusal(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("got the error %v, want one with %q", err, text)
	}
}

func TestProxyStoresOnlyKeysThatWork(t *testing.T) {
	withProxy(t, espKey, nil, func(t *testing.T, h *proxyHost) {
		_, err := h.Publisher.Publish(h.Ctx, espUARTAddress, profile.Choice{})
		wantRefusal(t, err, "requires an encryption key")
		wantRefusal(t, h.publishWithKey(espUARTAddress, "dev", espOtherKey), "refused the encryption key")
		wantRefusal(t, h.publishWithKey("esphome://esp/typo", "dev", espKey), espUARTAddress+", "+espUSBAddress)
		wantRefusal(t, h.publishWithKey("esphome://esp", "dev", espKey), espUARTAddress+", "+espUSBAddress)
		wantRefusal(t, h.publishWithKey("tcp://esp:23", "dev", espKey), "only a port of an ESPHome device")
		_, err = h.Publisher.Proxies.PublishWithKey(h.Ctx, espUARTAddress, profile.Choice{Name: "dev", Options: profile.Options{Standby: true}}, espKey)
		wantRefusal(t, err, "150 s")
		h.esp.do(func() { h.esp.isOff = true })
		wantRefusal(t, h.publishWithKey(espUARTAddress, "dev", espKey), "no route")
		if h.storedKeys() != 0 || len(h.Published()) != 0 {
			t.Fatalf("refused commands left %d keys and the devices %q, want none", h.storedKeys(), h.Published())
		}

		h.esp.do(func() { h.esp.isOff = false })
		if err := h.publishWithKey(espUARTAddress, "dev", espKey); err != nil {
			t.Fatal(err)
		}
		wantRefusal(t, h.publishWithKey("dev", "", espOtherKey), "refused the encryption key")
		_, err = h.Publisher.Proxies.PublishWithoutKey(h.Ctx, "dev", profile.Choice{})
		wantRefusal(t, err, "requires an encryption key")
		if _, err := h.Publisher.Publish(h.Ctx, espUSBAddress, profile.Choice{Name: "stick"}); err != nil {
			t.Fatal(err)
		}
		h.esp.restart(func() {})
		h.wantProblem()

		for i, name := range []string{"dev", "stick"} {
			if _, err := h.Publisher.Unpublish(h.Ctx, name); err != nil || h.storedKeys() != 1-i {
				t.Errorf("unpublishing %s returned %v and left %d keys, want %d", name, err, h.storedKeys(), 1-i)
			}
		}
	})
}

func TestProxyNeverDropsItsKey(t *testing.T) {
	for cause, key := range map[string][]byte{"reset or replaced": make([]byte, 32), "does not encrypt": nil, "refused the encryption key": espOtherKey} {
		withProxy(t, espKey, nil, func(t *testing.T, h *proxyHost) {
			if err := h.publishWithKey(espUARTAddress, "dev", espKey); err != nil {
				t.Fatal(err)
			}
			h.esp.restart(func() { h.esp.key = key })
			h.wantProblem(cause, "serialspan publish dev --")
			h.esp.do(func() {
				if h.esp.plainHellos > 0 || h.esp.ports[espUART].holder != nil {
					t.Errorf("%s: got %d plain connections and the holder %v, want neither", cause, h.esp.plainHellos, h.esp.ports[espUART].holder)
				}
			})

			var err error // follow the advice
			if bytes.Equal(key, espOtherKey) {
				err = h.publishWithKey("dev", "", key)
			} else {
				_, err = h.Publisher.Proxies.PublishWithoutKey(h.Ctx, "dev", profile.Choice{})
			}
			if h.wantProblem(); err != nil {
				t.Errorf("%s: following the advice returned %v", cause, err)
			}
		})
	}
}

func TestProxyReadsKeyFileOfRule(t *testing.T) {
	rules := uartRule(9600)
	rules[0].KeyFile = filepath.Join(t.TempDir(), "esp.key")
	withProxy(t, espKey, rules, func(t *testing.T, h *proxyHost) {
		h.wantProblem("key cannot be used", rules[0].KeyFile)
		for _, step := range []struct{ text, problem string }{
			{"", "does not contain an ESPHome key"},
			{base64.StdEncoding.EncodeToString(espOtherKey), "refused the encryption key"},
			{"\uFEFF" + base64.StdEncoding.EncodeToString(espKey) + "\r\n", ""},
		} {
			if err := os.WriteFile(rules[0].KeyFile, []byte(step.text), 0o600); err != nil {
				t.Fatal(err)
			}
			h.wantProblem(strings.Fields(step.problem)...)
		}

		wantRefusal(t, h.publishWithKey("dev", "", espKey), "its rule takes the key from")
		if h.esp.do(func() {}); h.esp.plainHellos > 0 {
			t.Errorf("the device got %d plain connections, want none", h.esp.plainHellos)
		}
	})
}

func TestProxyWaitsForOtherClient(t *testing.T) {
	withProxy(t, nil, uartRule(9600), func(t *testing.T, h *proxyHost) {
		h.esp.restart(func() { h.esp.isOff = true })
		h.esp.do(func() { h.esp.isOff, h.esp.ports[espUART].holder = false, new(espConn) })
		h.wantProblem("another client holds", "Home Assistant")
		h.esp.do(func() { h.esp.ports[espUART].holder = nil })
		h.wantProblem()
	})
}

func TestProxyAdapter(t *testing.T) {
	rules := []profile.Rule{{Match: profile.Match{Path: espUSBAddress}, Name: "stick"}}
	withProxy(t, nil, rules, func(t *testing.T, h *proxyHost) {
		want := func(when, name string, state registry.State) {
			t.Helper()
			if d := h.Device("stick"); d.Profile != name || d.State != state {
				t.Errorf("%s, the device has the profile %q and the state %v, want %q and %v", when, d.Profile, d.State, name, state)
			}
		}
		h.wantProblem()
		want("at first", espStickProfile.Name, registry.StateAvailable)
		if got := h.esp.port(espUSB).bauds; !slices.Equal(got, []uint64{460800}) {
			t.Errorf("the adapter got the speeds %v, want only that of its profile", got)
		}

		h.esp.plug([2]uint64{})
		h.wantProblem("nothing is plugged into", "plug the adapter")
		want("while unplugged", espStickProfile.Name, registry.StateAway)
		h.RestartOwner(h.config)
		h.pass(time.Second)
		want("after a restart", espStickProfile.Name, registry.StateAway)

		h.esp.plug(espStick)
		h.wantProblem()
		want("after the replug", espStickProfile.Name, registry.StateAvailable)

		h.esp.plug([2]uint64{})
		h.pass(time.Second)
		h.esp.plug([2]uint64{0x1cf1, 0x0030})
		h.pass(10 * time.Second)
		want("with another adapter", "a-zigbee-stick", registry.StateAvailable)
	})
}

// The mock fails the test if the UART would drop bytes.
func TestProxyPacesWrites(t *testing.T) {
	for _, baud := range []uint32{300, 1200, 9600, 115200} {
		for _, outage := range []time.Duration{0, 5 * time.Second} {
			withProxy(t, nil, uartRule(baud), func(t *testing.T, h *proxyHost) {
				app := h.DialOwner(session.Open{Device: "dev"})
				data := bridgetest.Noise(1, int(baud)/10*4) // for 4 s
				app.Write(data)
				app.Control(session.Control{Kind: session.KindLine, Line: "57600n81"})

				h.pass(time.Second)
				h.esp.do(func() { h.esp.isCut = true })
				h.pass(outage)
				h.esp.mend()
				h.pass(3500 * time.Millisecond)
				if p := h.esp.port(espUART); p.received() != string(data) || p.baud() != 57600 {
					t.Errorf("at %d baud, %d of %d bytes and the speed %d have arrived, want all and 57600", baud, len(p.received()), len(data), p.baud())
				}
			})
		}
	}
}

// Pacing is not a stall, but an outage during it is one.
func TestProxyAgeLimit(t *testing.T) {
	rules := uartRule(1200)
	rules[0].MaxStaleToDevice = 2 * time.Second
	withProxy(t, nil, rules, func(t *testing.T, h *proxyHost) {
		app := h.DialOwner(session.Open{Device: "dev"})
		long := strings.Repeat("x", 1200)
		app.Write([]byte(long))
		h.pass(12 * time.Second)

		h.esp.do(func() { h.esp.isCut = true })
		app.Write([]byte("unlock"))
		h.pass(5 * time.Second)
		h.esp.mend()
		h.wantProblem()
		if got := h.esp.port(espUART).received(); got != long {
			t.Errorf("the device got %d bytes that end in %q, want the long write and no late command", len(got), got[max(0, len(got)-8):])
		}
	})
}

func TestProxyKeepsFrameWhole(t *testing.T) {
	withProxy(t, nil, uartRule(9600), func(t *testing.T, h *proxyHost) {
		h.DialOwner(session.Open{Device: "dev"}).Write(make([]byte, 256))
		if h.pass(time.Second); len(h.esp.port(espUART).writes) != 1 {
			t.Errorf("a frame of 256 bytes arrived in %d messages, want 1", len(h.esp.port(espUART).writes))
		}
	})
}

func TestProxyReportsWhatItCannotDo(t *testing.T) {
	withProxy(t, nil, uartRule(9600), func(t *testing.T, h *proxyHost) {
		app := h.DialOwner(session.Open{Device: "dev"})
		for _, step := range []struct {
			control session.Control
			fails   bool
			problem string
		}{
			{session.Control{Kind: session.KindModem, Mask: uint64(line.ModemOutputs), Bits: uint64(line.ModemOutputs)}, false, ""},
			{session.Control{Kind: session.KindModem, Mask: uint64(line.DTR), Bits: uint64(line.DTR)}, true, ""},
			{session.Control{Kind: session.KindBreak, Millis: 100}, true, ""},
			{session.Control{Kind: session.KindLine, Line: "9600m81"}, true, "mark or space parity"},
			{session.Control{Kind: session.KindLine, Line: "4800n81/xonxoff"}, true, "XON/XOFF"},
			{session.Control{Kind: session.KindLine, Line: "4800n81/rtscts"}, false, "ignores RTS/CTS"},
			{session.Control{Kind: session.KindLine, Line: "4800e72"}, false, ""},
		} {
			before := len(app.Told(session.KindFailed))
			app.Control(step.control)
			h.wantProblem(strings.Fields(step.problem)...)
			if hasFailed := len(app.Told(session.KindFailed)) > before; hasFailed != step.fails {
				t.Errorf("%+v has failed: %v, want %v", step.control, hasFailed, step.fails)
			}
		}
		if p := h.esp.port(espUART); p.pins != 1 || p.baud() != 4800 {
			t.Errorf("the port has the pins %b and the speed %d, want RTS and 4800", p.pins, p.baud())
		}

		h.esp.do(func() { h.esp.refusesLines = true })
		app.Control(session.Control{Kind: session.KindLine, Line: "250000n81"})
		h.wantProblem("has refused 250000n81")
	})
}

func TestProxyDropsOldInput(t *testing.T) {
	withProxy(t, nil, uartRule(9600), func(t *testing.T, h *proxyHost) {
		app := h.DialOwner(session.Open{Device: "dev"})
		h.esp.restart(func() { h.esp.isOff = true })
		h.esp.do(func() { h.esp.isOff, h.esp.ports[espUART].old = false, make([]byte, 4000) })
		h.wantProblem()

		h.esp.emit(espUART, []byte("new"), 256)
		if h.pass(time.Second); app.Got() != "new" || len(app.Told(session.KindGap)) != 1 {
			t.Errorf("the program got %d bytes and the gaps %v, want only the new bytes after one gap", len(app.Got()), app.Told(session.KindGap))
		}
	})
}

// A stick's report of its failure must reach the program, unless an age limit forbids that.
func TestProxyKeepsOldFramesOfRadio(t *testing.T) {
	for limit, want := range map[time.Duration]string{0: "old new", time.Minute: "new"} {
		rules := uartRule(115200)
		rules[0].Kind, rules[0].MaxStale = "zigbee", limit
		withProxy(t, nil, rules, func(t *testing.T, h *proxyHost) {
			app := h.DialOwner(session.Open{Device: "dev"})
			h.esp.restart(func() { h.esp.isOff = true })
			h.esp.do(func() { h.esp.isOff, h.esp.ports[espUART].old = false, []byte("old ") })
			h.wantProblem()

			h.esp.emit(espUART, []byte("new"), 256)
			if h.pass(time.Second); app.Got() != want || len(app.Told(session.KindGap)) != 1 {
				t.Errorf("with max_stale %v, the program got %q and the gaps %v, want %q after one gap", limit, app.Got(), app.Told(session.KindGap), want)
			}
		})
	}
}

func TestProxyOverrunIsGap(t *testing.T) {
	withProxy(t, nil, uartRule(9600), func(t *testing.T, h *proxyHost) {
		app := h.DialOwner(session.Open{Device: "dev"})
		for _, step := range []struct{ waited, inUART, gaps int }{{0, 256, 0}, {200, 256, 0}, {4000, 100, 0}, {4000, 256, 1}, {800, 256, 2}} {
			h.esp.emit(espUART, make([]byte, step.waited), 50)
			h.pass(16 * time.Millisecond) // a pass of the device's loop
			h.esp.emit(espUART, make([]byte, step.inUART), 256)
			if h.pass(10 * time.Second); len(app.Told(session.KindGap)) != step.gaps {
				t.Errorf("after %+v, the program has got the gaps %v", step, app.Told(session.KindGap))
			}
		}
	})
}

// A slow reader loses nothing until the buffers are full. It then learns how much, and the device still gets its pongs.
func TestProxySlowReader(t *testing.T) {
	rules := uartRule(921600)
	rules[0].Hold = time.Hour
	for size, isLossy := range map[int]bool{200_000: false, 1_000_000: true} {
		withProxy(t, nil, rules, func(t *testing.T, h *proxyHost) {
			app := h.DialOwner(session.Open{Device: "dev"})
			app.Deafen()
			data := bridgetest.Noise(2, size)
			for part := range slices.Chunk(data, 1000) {
				h.esp.emit(espUART, part, 250)
				h.pass(20 * time.Millisecond)
			}
			holder := h.esp.port(espUART).holder
			h.esp.do(func() { holder.respond(7) })
			h.pass(time.Second)
			if h.esp.do(func() {}); holder.pongs != 1 {
				t.Errorf("the device got %d responses to its ping, want 1", holder.pongs)
			}

			app.Listen()
			h.pass(time.Minute)
			lost := 0
			for _, gap := range app.Told(session.KindGap) {
				if lost += int(gap.Lost); gap.Unknown {
					t.Errorf("got the gap %+v, want an exact count", gap)
				}
			}
			if got := app.Got(); len(got)+lost != size || (lost > 0) != isLossy || !strings.HasSuffix(got, string(data[size-1000:])) {
				t.Errorf("of %d bytes, %d arrived and %d were reported as lost; want a loss: %v", size, len(got), lost, isLossy)
			}
		})
	}
}
