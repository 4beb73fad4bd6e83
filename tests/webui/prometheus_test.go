package webui

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestPrometheus lets a real Prometheus scrape one host while sites behind NAT fail and recover. The alerts and
// dashboard panels must reflect each fault.
func TestPrometheus(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	lab.NeedTools(t, "prometheus")
	for _, c := range []struct {
		name, scraped string
		isHub         bool
	}{{"hub", "cloud", true}, {"follower", "office", true}, {"no hub", "cloud", false}} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			s := newMonitoredSites(t, c.isHub)
			s.failAndRecover(t, s.agents[c.scraped])
		})
	}
}

// monitoredSites is a cloud server with sites behind NAT. The shed has a lock on a USB stick and a meter, the barn
// and the mill have two devices each, and the office and the laptop have none.
type monitoredSites struct {
	agents   map[string]*lab.Agent
	usb      *lab.Sysfs // the shed's fake sysfs
	lock     *lab.TTY
	isSilent atomic.Bool // stops the meter's output
}

func newMonitoredSites(t *testing.T, isHub bool) *monitoredSites {
	network, secret, meter := lab.NewNetwork(t), lab.NewSecret(t), lab.NewTTY(t)
	s := &monitoredSites{agents: map[string]*lab.Agent{}, lock: lab.NewTTY(t)}
	cloud := network.AddHostAt(t, "cloud", netip.MustParseAddr("203.0.113.2"))
	s.agents["cloud"] = lab.StartAgent(t, cloud, "cloud", secret, lab.Settings{"mesh": lab.Settings{"hub": isHub}})

	rule := func(name string) lab.Settings {
		return lab.Settings{"match": lab.Settings{"path": lab.NewTTY(t).Path}, "name": name}
	}
	rules := map[string][]lab.Settings{
		"barn": {rule("pump"), rule("fan")}, "mill": {rule("scale"), rule("dryer")}, "office": {}, "laptop": {},
		"shed": {
			{"match": lab.Settings{"vid": "1209"}, "name": "lock"},
			{"match": lab.Settings{"path": meter.Path}, "name": "meter", "expect": "5s", "history": "8kB"},
		},
	}

	for i, name := range []string{"shed", "barn", "mill", "office", "laptop"} {
		// With private outside addresses, the sites would count as one local network.
		host := network.AddSiteAt(t, name, lab.Cone, netip.AddrFrom4([4]byte{198, 18, byte(i), 2}))
		if name == "shed" {
			s.usb = host.NewSysfs(t)
			s.usb.Plug(s.lock, "1-1", "K7Q2M9XA")
		}
		s.agents[name] = lab.StartAgent(t, host, name, secret, lab.Settings{
			"cluster": lab.Settings{"join": []string{cloud.Addr.String()}}, "devices": lab.Settings{"rules": rules[name]},
		})
	}

	go func() {
		for ; t.Context().Err() == nil; lab.Pass(t, time.Second) {
			if !s.isSilent.Load() {
				fmt.Fprintln(meter, "230 V")
			}
		}
	}()
	return s
}

func (s *monitoredSites) failAndRecover(t *testing.T, scraped *lab.Agent) {
	p := startPrometheus(t, scraped.Host())
	wantHealthy := func() {
		t.Helper()
		p.wantPanels(map[string]string{"Devices up": "6", "Devices away or broken": "0", "Silent devices": "0", "Hosts online": "6", "Hosts offline": "0"})
		p.wantAlerts()
	}
	wantFaults := func() {
		t.Helper()
		p.wantAlerts("DeviceAway shed lock", "DeviceSilent shed meter", "HostOffline barn", "HostOffline mill")
		p.wantPanels(map[string]string{"Devices up": "1", "Devices away or broken": "1", "Silent devices": "1", "Hosts online": "3", "Hosts offline": "3"})
	}
	wantHealthy()

	s.usb.Unplug("1-1")
	s.lock.HangUp()
	s.isSilent.Store(true)
	s.agents["barn"].Kill()
	s.agents["mill"].Stop()
	s.agents["laptop"].Stop()
	wantFaults()

	scraped.Stop()
	p.wantAlerts("AgentSilent")
	scraped.Start()
	wantFaults()

	s.usb.Plug(lab.NewTTY(t), "1-1", "K7Q2M9XA")
	s.isSilent.Store(false)
	for _, name := range []string{"barn", "mill", "laptop"} {
		s.agents[name].Start()
	}
	wantHealthy()
}

// prometheusServer is a Prometheus that scrapes the agent on its own host.
type prometheusServer struct {
	t   *testing.T
	web http.Client
}

// startPrometheus uses the shipped rules, with delays of under ten minutes turned into seconds.
// TestGrafana checks the real delays.
func startPrometheus(t *testing.T, host *lab.Host) *prometheusServer {
	shipped, err := os.ReadFile("../../deploy/grafana/alerts.yaml")
	if err != nil {
		t.Fatal(err)
	}
	rules := lab.WriteTemp(t, regexp.MustCompile(`(for: \d)m`).ReplaceAllString(string(shipped), "${1}s"))
	config := lab.WriteTemp(t, fmt.Sprintf(`global: {scrape_interval: 3s, evaluation_interval: 1s}
scrape_configs: [{job_name: serialspan, static_configs: [{targets: ["127.0.0.1:9646"]}]}]
rule_files: [%q]
`, rules))
	lab.Run(t, host, "prometheus", "--config.file", config, "--storage.tsdb.path", t.TempDir(), "--web.listen-address", "127.0.0.1:9090")
	dial := func(_ context.Context, network, address string) (conn net.Conn, err error) {
		err = host.Do(func() error { conn, err = net.Dial(network, address); return err })
		return conn, err
	}
	return &prometheusServer{t, http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}, Timeout: wait.Limit}}
}

type prometheusSample struct {
	Metric map[string]string
	Value  [2]any // the time, and the value as text
}

// await waits until a query returns exactly the wanted samples, which must be sorted.
func (p *prometheusServer) await(query string, describe func(prometheusSample) string, want ...string) {
	p.t.Helper()
	wait.For(p.t, query, wait.Every(time.Second, func() error {
		response, err := p.web.Get("http://127.0.0.1:9090/api/v1/query?query=" + url.QueryEscape(query))
		if err != nil {
			return err
		}
		defer response.Body.Close()
		var body struct {
			Data struct{ Result []prometheusSample }
		}
		if err := json.NewDecoder(response.Body).Decode(&body); err != nil || response.StatusCode != http.StatusOK {
			return fmt.Errorf("the query returned %s, %v; want 200 with JSON", response.Status, err)
		}

		var have []string
		for _, sample := range body.Data.Result {
			have = append(have, describe(sample))
		}
		slices.Sort(have)
		if !slices.Equal(have, want) {
			return fmt.Errorf("have %q, want %q", have, want)
		}
		return nil
	}))
}

// wantAlerts waits until these critical alerts fire, and no other one fires or is pending.
func (p *prometheusServer) wantAlerts(want ...string) {
	p.t.Helper()
	p.await(`ALERTS{severity="critical"}`, func(s prometheusSample) string {
		text := fmt.Sprintln(s.Metric["alertstate"], s.Metric["alertname"], s.Metric["member"], s.Metric["device"])
		return strings.TrimSpace(strings.TrimPrefix(text, "firing SerialSpan"))
	}, want...)
}

// wantPanels waits until the dashboard's panels with these titles show these numbers.
func (p *prometheusServer) wantPanels(want map[string]string) {
	p.t.Helper()
	panels := dashboardPanels(p.t)
	for title, value := range want {
		p.await(panels[title][0], func(s prometheusSample) string { return fmt.Sprint(s.Value[1]) }, value)
	}
}
