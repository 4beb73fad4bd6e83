package network

import (
	"context"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/traffic"
	"github.com/serialspan/serialspan/tests/wait"
)

// sites is a fixture with an edge and a consumer, each behind its own NAT router, and two publicly reachable
// hosts.
type sites struct {
	net            *lab.Network
	hosts          map[string]*lab.Host // the hosts behind NAT
	cloud, spare   *lab.Agent
	edge, consumer *lab.Agent
	device         *lab.TTY
	secret         string
	join           lab.Settings
}

func newSites(t *testing.T, nat lab.NAT) *sites {
	t.Helper()
	s := &sites{net: lab.NewNetwork(t, "cloud", "spare"), device: lab.NewTTY(t)}
	edgeHost, consumerHost := s.net.AddSite(t, "edge", nat), s.net.AddSite(t, "consumer", nat)
	s.hosts = map[string]*lab.Host{"edge": edgeHost, "consumer": consumerHost}
	s.secret = lab.NewSecret(t)
	s.cloud = lab.StartAgent(t, s.net.Host("cloud"), "cloud", s.secret, nil)
	s.join = lab.Settings{"join": []string{s.net.Host("cloud").Addr.String(), s.net.Host("spare").Addr.String()}}
	s.spare = lab.StartAgent(t, s.net.Host("spare"), "spare", s.secret, lab.Settings{"cluster": s.join})
	s.edge = lab.StartAgent(t, edgeHost, "edge", s.secret, lab.Settings{
		"cluster": s.join, "devices": lab.Device("far-stick", s.device.Path),
	})
	s.consumer = lab.StartAgent(t, consumerHost, "consumer", s.secret, lab.Settings{"cluster": s.join})
	s.consumer.WaitDevice("far-stick")
	go echo(s.device)
	return s
}

// echo sends back what is written to a device until the test ends.
func echo(device *lab.TTY) {
	buf := make([]byte, 4096)
	for {
		n, err := device.Read(buf)
		if err != nil {
			return
		}
		if _, err := device.Write(buf[:n]); err != nil {
			return
		}
	}
}

// path returns how the consumer reaches the edge.
func (s *sites) path(t *testing.T) string {
	t.Helper()
	nodes, err := s.consumer.Client().Nodes(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for _, n := range nodes {
		if n.Name == "edge" {
			return n.Path
		}
	}
	return ""
}

// open opens the stick as a stream of bytes.
func (s *sites) open(t *testing.T) io.ReadWriteCloser {
	t.Helper()
	return openRaw(t, s.consumer, "far-stick")
}

func openRaw(t *testing.T, a *lab.Agent, device string) io.ReadWriteCloser {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), wait.Limit)
	defer cancel()
	stream, err := a.Client().OpenPort(ctx, device, client.PortOptions{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { stream.Close() })
	return stream
}

// TestNATDirect checks that two hosts behind cone NATs establish a direct path.
func TestNATDirect(t *testing.T) {
	t.Parallel()
	s := newSites(t, lab.Cone)
	stream := s.open(t)
	traffic.Exchange(t, stream, 200*time.Millisecond, 0, nil)
	// One of the first hole-punching attempts must succeed. Later attempts are up to a minute apart.
	took := wait.Within(t, "the straight path", 15*time.Second, func() error {
		traffic.Exchange(t, stream, 20*time.Millisecond, 0, nil)
		if p := s.path(t); p != "direct" {
			return fmt.Errorf("path %q", p)
		}
		return nil
	})
	t.Logf("direct through two NATs after %v with a session", took)
	traffic.Exchange(t, stream, time.Second, 0, nil)
	_, hints := doctorOn(t, s.consumer, router)
	wantOne(t, "consumer", hints, "router of this host", "the same mapping for all", s.hosts["consumer"].Outside.String()+":51821")
}

// TestNATRelay checks that two hosts behind symmetric NATs use a relay, and that a session fails over to a second
// relay when the first is killed.
func TestNATRelay(t *testing.T) {
	s := newSites(t, lab.Symmetric)
	stream := s.open(t)
	traffic.Exchange(t, stream, time.Second, 0, nil)
	_, hints := doctorOn(t, s.consumer, router)
	wantOne(t, "consumer", hints, "router of this host", "a different mapping for each member", "cloud sees it at "+s.hosts["consumer"].Outside.String())

	before := s.path(t)
	relay := map[string]*lab.Agent{"via cloud": s.cloud, "via spare": s.spare}[before]
	if relay == nil {
		t.Fatalf("path %q; want through cloud or spare", before)
	}
	longest := traffic.Exchange(t, stream, 6*time.Second, 2*time.Second, relay.Kill)
	after := s.path(t)
	t.Logf("relay killed: %v without data, no byte lost; %s, then %s", longest, before, after)
	if after == before || !strings.HasPrefix(after, "via ") {
		t.Errorf("path after the relay was killed = %q, want the other relay", after)
	}
	if longest > 3*time.Second {
		t.Errorf("failover took %v, want at most 3s", longest)
	}
}
