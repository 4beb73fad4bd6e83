package radio

import (
	"fmt"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/clusters"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/nodejs"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/internal/zwavetest"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestESPHome runs Z-Wave JS against a remote stick through the consumer's encrypted ESPHome API. A second agent
// is configured to offer the same stick without a key. It must stay silent until the first agent stops, and then
// take over.
//
//	zwave_driver.cjs ─ esphome://consumer ═══ agent edge ─ PTY ─ pump ─ TCP ─ zwave_stick.cjs
func TestESPHome(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	lab.NeedTools(t, "node", "npm")
	modules := nodejs.Modules(t)
	c := &clusters.ThreeHosts{
		Network: lab.NewLink(t, "edge", "consumer", "third", "second"), Secret: lab.NewSecret(t),
		Rule: lab.Settings{"kind": "zwave"}, Offers: lab.Settings{"devices": []string{"garage-zwave"}},
	}
	stick := zwavetest.StartStick(t, c.Network.Host("edge"), modules, 5555)
	c.Start(t, "garage-zwave", stick.Path)

	first := observe.WaitOffered(t, c.Consumer)
	if !strings.HasPrefix(first.URL, fmt.Sprintf("esphome://%s:6060?key=", c.Consumer.Host().Addr)) {
		t.Errorf("offered URL = %s, want the consumer's address, port 6060 and a key", first.URL)
	}
	heard := listenMDNS(t, c.Network.Host("third"), modules)
	heard.wait(t, "port esphome://"+first.Host+".local:6060", first.Host+"._esphomelib._tcp.local SRV ", "mac="+strings.ReplaceAll(first.MAC, ":", ""))
	t.Run("with key", func(t *testing.T) { driveStick(t, c.Network.Host("third"), modules, first.URL, 20) })

	second := lab.StartAgent(t, c.Network.Host("second"), "second", c.Secret, clusters.WithOffers(
		lab.Settings{"join": []string{c.Third.Host().Addr.String()}},
		lab.Settings{"devices": []string{"garage-zwave"}, "key": "none"},
	))
	wait.For(t, "the second agent to stay silent", func() error {
		if d := observe.OfferedBy(t, second); d.State != client.ESPHomeSilent || !strings.Contains(d.Why, "consumer offers it") {
			return fmt.Errorf("offer = %+v, want it silent because the consumer offers it", d)
		}
		return nil
	})
	if status := second.MustRun("status"); !strings.Contains(status, "consumer offers it") {
		t.Errorf("status does not mention that the consumer offers the device:\n%s", status)
	}

	c.Consumer.Stop()
	heard.wait(t, "_esphomelib._tcp.local PTR 0 "+first.Host)
	next := observe.WaitOffered(t, second)
	if next.MAC != first.MAC || next.Host != first.Host || strings.Contains(next.URL, "key") {
		t.Errorf("the second agent offers %+v, want no key, and the same MAC and host as %+v", next, first)
	}
	t.Run("without key", func(t *testing.T) { driveStick(t, c.Network.Host("third"), modules, next.URL, 20) })
}

// mdnsOutput is what mdns.cjs prints.
type mdnsOutput struct{ lab.Buffer }

// listenMDNS runs mdns.cjs on the host until the test ends.
func listenMDNS(t *testing.T, host *lab.Host, modules string) *mdnsOutput {
	t.Helper()
	host.IP("route add 224.0.0.0/4 dev eth0") // the mDNS library finds its interface through the routing table
	cmd := nodejs.Command(t.Context(), t, host, modules, "mdns.cjs")
	out := &mdnsOutput{}
	cmd.Stdout, cmd.Stderr = out, out
	stdin, err := cmd.StdinPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = stdin.Close()
		_ = cmd.Wait() // fails because the test's context is canceled
	})
	return out
}

// wait waits until all of the texts were printed.
func (m *mdnsOutput) wait(t *testing.T, texts ...string) {
	t.Helper()
	wait.For(t, "announcements", func() error {
		for _, text := range texts {
			if !strings.Contains(m.String(), text) {
				return fmt.Errorf("no %q in\n%s", text, m.String())
			}
		}
		return nil
	})
}
