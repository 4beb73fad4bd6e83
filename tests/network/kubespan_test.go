package network

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/internal/talosext"
	"github.com/serialspan/serialspan/tests/internal/traffic"
	"github.com/serialspan/serialspan/tests/wait"
)

// kubeSpanFixture is a fixture with an edge and a consumer in one KubeSpan network, and a third host outside it.
type kubeSpanFixture struct {
	net            *lab.Network
	span           *lab.KubeSpan
	edge, consumer *lab.Agent
	device         *lab.TTY
	secret         string
	before         map[string]string // each host's network settings before its agent started
}

// linkLocal matches the route to eth0's link-local IPv6 address.
var linkLocal = regexp.MustCompile(`(?m)^local fe80::\S+ dev eth0 `)

// newKubeSpanFixture starts both agents without a join address. more holds extra settings by host name.
func newKubeSpanFixture(t *testing.T, mtu int, prepare func(*kubeSpanFixture), more map[string]lab.Settings) *kubeSpanFixture {
	t.Helper()
	s := &kubeSpanFixture{net: lab.NewNetwork(t, "edge", "consumer", "plain"), device: lab.NewTTY(t), secret: lab.NewSecret(t), before: map[string]string{}}
	s.span = s.net.AddKubeSpan(t, mtu, s.net.Host("edge"), s.net.Host("consumer"))
	s.net.SetMTU(t, "consumer", 1420)
	if prepare != nil {
		prepare(s)
	}

	for _, name := range []string{"edge", "consumer"} {
		wait.For(t, "the kernel to be done with addresses of "+name, func() error {
			switch s.before[name] = s.net.Host(name).Settings(); {
			case !linkLocal.MatchString(s.before[name]):
				return errors.New("eth0 has no link-local address yet") // the address appears only after the carrier is up
			case strings.Contains(s.before[name], "tentative"):
				return errors.New("an address is still tentative")
			}
			return nil
		})
	}

	edge := lab.Settings{"devices": lab.Device("far-stick", s.device.Path)}
	maps.Copy(edge, more["edge"])
	s.edge = lab.StartAgent(t, s.net.Host("edge"), "edge", s.secret, edge)
	s.consumer = lab.StartAgent(t, s.net.Host("consumer"), "consumer", s.secret, more["consumer"])
	go func() { // the stick echoes
		_, _ = io.Copy(s.device, s.device)
	}()
	return s
}

func (s *kubeSpanFixture) open(t *testing.T) io.ReadWriteCloser {
	t.Helper()
	s.consumer.WaitDevice("far-stick")
	ctx, cancel := context.WithTimeout(t.Context(), wait.Limit)
	defer cancel()
	stream, err := s.consumer.Client().OpenPort(ctx, "far-stick", client.PortOptions{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { stream.Close() })
	return stream
}

// TestKubeSpan checks that two hosts find each other over KubeSpan with only the secret configured. When KubeSpan
// goes silent or its interface is removed, the agents must fail over to their own tunnel within a second, and
// later switch back. They must not change Talos's network settings.
func TestKubeSpan(t *testing.T) {
	s := newKubeSpanFixture(t, lab.KubeSpanLeastMTU, nil, nil)
	stream := s.open(t)
	observe.WaitPath(t, s.consumer, "edge", "kubespan")
	observe.WaitPath(t, s.edge, "consumer", "kubespan")
	traffic.Exchange(t, stream, time.Second, 0, nil)
	if n := observe.NodeOf(t, s.consumer, "edge"); n.Endpoint != fmt.Sprintf("[%s]:51821", s.span.Devices[0].Address) {
		t.Errorf("edge's endpoint = %s, want [%s]:51821", n.Endpoint, s.span.Devices[0].Address)
	}

	var heal func()
	silent := traffic.Exchange(t, stream, 3*time.Second, time.Second, func() { heal = s.net.SilenceKubeSpan(t) })
	wait.Within(t, "the direct path", time.Second, observe.CheckPath(t, s.consumer, "edge", "direct"))
	heal()
	observe.WaitPath(t, s.consumer, "edge", "kubespan")
	observe.WaitPath(t, s.edge, "consumer", "kubespan")
	traffic.Exchange(t, stream, 500*time.Millisecond, 0, nil)

	for _, name := range []string{"edge", "consumer"} {
		if now := s.net.Host(name).Settings(); now != s.before[name] {
			t.Errorf("the network settings of %s changed; before:\n%s\nafter:\n%s", name, observe.OnlyIn(s.before[name], now), observe.OnlyIn(now, s.before[name]))
		}
	}

	removed := traffic.Exchange(t, stream, 3*time.Second, time.Second, func() { s.span.Remove(1) })
	wait.Within(t, "the direct path", time.Second, observe.CheckPath(t, s.consumer, "edge", "direct"))
	s.span.Start(1)
	observe.WaitPath(t, s.consumer, "edge", "kubespan")
	traffic.Exchange(t, stream, 500*time.Millisecond, 0, nil)

	t.Logf("without data, no byte lost: peers dead %v, device removed %v", silent, removed)
	if max(silent, removed) > time.Second {
		t.Errorf("the longest failover took %v, want at most 1s", max(silent, removed))
	}

	k := statusOf(t, s.consumer)
	if !k.Present {
		t.Errorf("KubeSpan status = %+v, want Present to be set", k)
	}
	if k.Rights != "NET_ADMIN" {
		t.Errorf("KubeSpan rights = %q, want NET_ADMIN", k.Rights)
	}
	if k.Bypass != "mark" {
		t.Errorf("KubeSpan bypass = %q, want mark", k.Bypass)
	}
	if !k.Rule || !k.Forced {
		t.Errorf("KubeSpan status has Rule=%t and Forced=%t, want both true", k.Rule, k.Forced)
	}
	if len(k.Peers) != 1 || k.Peers[0].Node != "edge" || k.Peers[0].Class != "private" {
		t.Errorf("KubeSpan peers = %+v, want only edge, with class private", k.Peers)
	}
}

// TestKubeSpanBehindFirewall uses Talos's default MTU and enables its firewall on the owner. With the ports from
// the manual open, failover must take at most a second. With only KubeSpan's port open it may take longer, but
// must lose no data.
func TestKubeSpanBehindFirewall(t *testing.T) {
	for _, test := range []struct {
		name  string
		ports []int
		limit time.Duration
	}{
		{"the manual's ports", talosext.ManualUDPPorts(t), time.Second},
		{"only 51820", []int{51820}, wait.Limit},
	} {
		t.Run(test.name, func(t *testing.T) {
			s := newKubeSpanFixture(t, lab.KubeSpanDefaultMTU, func(s *kubeSpanFixture) { s.span.Firewall(0, test.ports...) }, nil)
			stream := s.open(t)
			observe.WaitPath(t, s.consumer, "edge", "kubespan")
			observe.WaitPath(t, s.edge, "consumer", "kubespan")

			long := strings.Repeat("datagrams of the full size ", 300)
			if _, err := io.WriteString(stream, long); err != nil {
				t.Fatal(err)
			}
			if back, err := io.ReadAll(io.LimitReader(stream, int64(len(long)))); string(back) != long {
				t.Fatalf("%d bytes of %d came back: %v", len(back), len(long), err)
			}

			var heal func()
			silent := traffic.Exchange(t, stream, 3*time.Second, time.Second, func() { heal = s.net.SilenceKubeSpan(t) })
			observe.WaitPath(t, s.consumer, "edge", "direct")
			t.Logf("without data, no byte lost: %v", silent)
			if silent > test.limit {
				t.Errorf("failover took %v, want at most %v", silent, test.limit)
			}

			heal()
			observe.WaitPath(t, s.consumer, "edge", "kubespan")
			traffic.Exchange(t, stream, 500*time.Millisecond, 0, nil)
		})
	}
}

func statusOf(t *testing.T, a *lab.Agent) client.KubeSpan {
	t.Helper()
	status, err := a.Client().Status(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if status.KubeSpan == nil {
		return client.KubeSpan{}
	}
	return *status.KubeSpan
}

// TestKubeSpanWithoutRights checks that agents without NET_ADMIN can use KubeSpan. Their own tunnel cannot bypass
// it, so when KubeSpan fails they must fall back to a relay outside it.
func TestKubeSpanWithoutRights(t *testing.T) {
	join := lab.Settings{}
	s := newKubeSpanFixture(t, lab.KubeSpanLeastMTU, func(s *kubeSpanFixture) {
		s.span.WithoutNetAdmin(0)
		s.span.WithoutNetAdmin(1)
		join["cluster"] = lab.Settings{"join": []string{s.net.Host("plain").Addr.String()}}
		lab.StartAgent(t, s.net.Host("plain"), "plain", s.secret, nil)
	}, map[string]lab.Settings{"edge": join, "consumer": join})
	stream := s.open(t)
	observe.WaitPath(t, s.consumer, "edge", "kubespan")
	observe.WaitPath(t, s.edge, "consumer", "kubespan")

	k := statusOf(t, s.consumer)
	if !k.Present {
		t.Errorf("KubeSpan status = %+v, want Present to be set", k)
	}
	if k.Rights != "address only" {
		t.Errorf("KubeSpan rights = %q, want address only", k.Rights)
	}
	if k.Bypass != "relay" {
		t.Errorf("KubeSpan bypass = %q, want relay", k.Bypass)
	}
	if k.Peers != nil {
		t.Errorf("KubeSpan peers = %+v, want nil", k.Peers)
	}

	var heal func()
	silent := traffic.Exchange(t, stream, 4*time.Second, time.Second, func() { heal = s.net.SilenceKubeSpan(t) })
	wait.Within(t, "the relay", time.Second, observe.CheckPath(t, s.consumer, "edge", "via plain"))
	t.Logf("without data until the relay took over, no byte lost: %v", silent)
	if silent > time.Second {
		t.Errorf("failover to the relay took %v, want at most 1s", silent)
	}

	heal()
	observe.WaitPath(t, s.consumer, "edge", "kubespan")
	traffic.Exchange(t, stream, 500*time.Millisecond, 0, nil)
}

// TestKubeSpanAddress removes, changes and restores a host's KubeSpan address during a session. The other host
// must see each change, and no data may be lost.
func TestKubeSpanAddress(t *testing.T) {
	s := newKubeSpanFixture(t, lab.KubeSpanLeastMTU, nil, nil)
	stream := s.open(t)
	observe.WaitPath(t, s.consumer, "edge", "kubespan")
	host, address, other := s.net.Host("consumer"), s.span.Devices[1].Address, s.span.Devices[1].Address.Next()
	waitAddress := func(want string) {
		t.Helper()
		wait.Within(t, "the edge to hear of address "+want, 5*time.Second, func() error {
			if n := observe.NodeOf(t, s.edge, "consumer"); n.KubeSpan.String() != want {
				return fmt.Errorf("it is %v", n.KubeSpan)
			}
			return nil
		})
	}
	waitAddress(address.String())

	longest := traffic.Exchange(t, stream, 2*time.Second, 500*time.Millisecond, func() { host.IP(fmt.Sprintf("-6 address del %s/64 dev kubespan", address)) })
	waitAddress("invalid IP")
	wait.Within(t, "the direct path", time.Second, observe.CheckPath(t, s.consumer, "edge", "direct"))
	wait.Within(t, "the direct path", time.Second, observe.CheckPath(t, s.edge, "consumer", "direct"))

	host.IP(fmt.Sprintf("-6 address add %s/64 dev kubespan nodad", other))
	waitAddress(other.String())
	traffic.Exchange(t, stream, time.Second, 0, nil)

	host.IP(fmt.Sprintf("-6 address del %s/64 dev kubespan", other))
	host.IP(fmt.Sprintf("-6 address add %s/64 dev kubespan nodad", address))
	waitAddress(address.String())
	observe.WaitPath(t, s.consumer, "edge", "kubespan")
	observe.WaitPath(t, s.edge, "consumer", "kubespan")
	traffic.Exchange(t, stream, time.Second, 0, nil)

	t.Logf("address taken away: %v without data, no byte lost", longest)
	if longest > time.Second {
		t.Errorf("failover took %v, want at most 1s", longest)
	}
}
