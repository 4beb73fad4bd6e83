package network

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/daemons"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/manual"
	"github.com/serialspan/serialspan/tests/internal/nodejs"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/internal/releases"
	"github.com/serialspan/serialspan/tests/internal/zwavetest"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestZWaveThroughHTTPS runs Z-Wave JS against a stick on a host with UDP blocked and its clock in 2016. That host
// joins through the manual's nginx example. When UDP is unblocked, the session must move to a direct path without
// a gap.
//
//	driver ─ consumer ═ UDP ═ hub ─ nginx :443 ═ TLS ═ edge ─ stick
//	              old ═ UDP ══╝
func TestZWaveThroughHTTPS(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	lab.NeedTools(t, "node", "npm", "nginx")
	modules, secret := nodejs.Modules(t), lab.NewSecret(t)
	network := lab.NewNetwork(t, "hub", "edge", "consumer", "old")
	hubHost, edgeHost := network.Host("hub"), network.Host("edge")
	allowUDP := network.PassOnlyHTTPS(t, edgeHost)
	url := "wss://" + hubHost.Addr.String() + "/serialspan"
	hub := lab.StartAgent(t, hubHost, "hub", secret, lab.Settings{"mesh": lab.Settings{"websocket": lab.Settings{"listen": "127.0.0.1:8443", "url": url}}})
	daemons.StartNginx(t, hubHost, manual.FirstBlock(t, manual.HTTPSPage, "nginx").Text)
	byUDP := lab.Settings{"cluster": lab.Settings{"secret_file": secret, "join": []string{hubHost.Addr.String()}}}
	consumer := lab.StartAgent(t, network.Host("consumer"), "consumer", secret, byUDP)
	old := lab.StartAgentBy(t, releases.NewestProgram(t), network.Host("old"), "old", secret, byUDP)

	_, command, _ := strings.Cut(hub.MustRun("invite"), "  serialspan ")
	command, _, _ = strings.Cut(command, "\n")
	dir := t.TempDir()
	if out, err := edgeHost.Command(t.Context(), lab.Program(t), append(strings.Fields(command), "--dir", dir)...).CombinedOutput(); err != nil {
		t.Fatalf("serialspan %s: %v\n%s", command, err, out)
	}
	if config, err := os.ReadFile(filepath.Join(dir, "serialspan.yaml")); err != nil || !strings.Contains(string(config), url) {
		t.Fatalf("join wrote no URL: %v\n%s", err, config)
	}

	stick := zwavetest.StartStick(t, edgeHost, modules, 5555)
	edge := startClocked(t, edgeHost, "edge", filepath.Join(dir, "cluster.secret"), time.Until(time.Date(2016, 6, 1, 0, 0, 0, 0, time.UTC)), lab.Settings{
		"mesh": lab.Settings{"listen": ":51821"}, "cluster": lab.Settings{"join": []string{url}}, "devices": lab.Device("garage-zwave", stick.Path),
	})
	consumer.WaitDevice("garage-zwave")
	old.WaitDevice("garage-zwave")
	wait.For(t, "the older member to reach the edge", func() error { _, err := old.Run("ping", "edge"); return err })

	link := filepath.Join(consumer.Dir, "zwave")
	consumer.MustRun("attach", "garage-zwave", "--pty", link)
	driver := zwavetest.StartDriver(t, consumer.Host(), modules, link, zwavetest.WritesAlways)
	driver.Await(t, 10)
	session := observe.SessionOf(t, consumer.Client(), "garage-zwave")

	hasPaths := func(want map[string]string) error {
		nodes, err := edge.Nodes(t.Context())
		for _, n := range nodes {
			if n.Name == "hub" && (n.Skew == nil || time.Duration(*n.Skew) < 9*year) {
				err = errors.Join(err, fmt.Errorf("the hub's clock is %v ahead", n.Skew))
			}
			if path, ok := want[n.Name]; ok && n.Path != path {
				err = errors.Join(err, fmt.Errorf("the path to %s is %q, not %q", n.Name, n.Path, path))
			}
		}
		return err
	}
	wait.For(t, "the way through nginx", func() error { return hasPaths(map[string]string{"hub": "websocket", "consumer": "via hub"}) })
	if status, err := edge.Status(t.Context()); err != nil || len(status.Problems) > 0 {
		t.Errorf("problems on the edge = %q, %v; want none", status.Problems, err)
	}

	allowUDP()
	took := wait.Within(t, "direct paths", 3*time.Minute, wait.Every(100*time.Millisecond, func() error {
		if path := observe.SessionOf(t, consumer.Client(), "garage-zwave").Path; path != "direct" {
			return fmt.Errorf("the consumer's path is %q", path)
		}
		return hasPaths(map[string]string{"hub": "direct", "consumer": "direct"})
	}))

	driver.Await(t, 5)
	for _, c := range []*client.Client{consumer.Client(), edge.Client} {
		s := observe.SessionOf(t, c, "garage-zwave")
		t.Logf("%s: direct %v after UDP was allowed; %d bytes sent, %d lost", s.Role, took.Round(100*time.Millisecond), s.Sent, s.Lost)
		if s.ID != session.ID || s.Gaps > 0 || s.Lost > 0 {
			t.Errorf("the session is %+v; want %s without a gap", s, session.ID)
		}
	}
	driver.Stop(t)
}
