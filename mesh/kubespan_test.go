package mesh_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/mesh/meshtest"
)

// The mesh has three KubeSpan nodes and two plain ones. KubeSpan fails silently under a running stream, which must
// lose no data. After it recovers, one node leaves it and returns with a new address.
//
// Talos routes all traffic between its nodes into KubeSpan, even while that is down. Nodes that may not mark their
// datagrams must therefore use a plain node as a relay.
func TestKubeSpan(t *testing.T) {
	for _, c := range []struct {
		name         string
		unprivileged bool
		without      string // expected prefix of the path while KubeSpan is down
	}{{"may mark", false, "direct"}, {"may not mark", true, "via p"}} {
		t.Run(c.name, func(t *testing.T) {
			overSeeds(t, 1, "longest pause when the KubeSpan dies", func(t *testing.T, seed uint64) (worst time.Duration) {
				w := newKubeSpanFixture(t, seed, c.unprivileged)
				w.settle(t, "kubespan", time.Minute)
				for range 2 {
					a, b := w.pair()
					pause := pump(t, a, b, w.span.Kill)
					worst = max(worst, pause)
					if !strings.HasPrefix(path(a, b), c.without) || !strings.HasPrefix(path(b, a), c.without) {
						t.Errorf("in a dead KubeSpan: paths %q and %q, want %s", path(a, b), path(b, a), c.without)
					}
					if pause > time.Second {
						t.Errorf("the stream paused for %v when KubeSpan failed, want at most 1s", pause)
					}

					time.Sleep(time.Duration(w.random.Int64N(int64(10 * time.Minute))))
					w.span.Revive()
					t.Logf("pause %v; all on the KubeSpan %v after it was back", pause, w.settle(t, "kubespan", 30*time.Second))

					a, b = w.pair()
					for _, change := range []func(*meshtest.Node){w.span.Leave, w.span.Enter, w.span.Enter} {
						time.Sleep(time.Minute + 10*time.Second) // faster changes would count as flapping
						change(b)
						// Datagrams from the new address are dropped until a probe verifies it. If that probe is
						// lost, the data waits for the next one, and then for QUIC's retransmission timeout, which
						// has doubled by then.
						if first := w.reach(t, a, b); first > 5*time.Second {
							t.Errorf("after an address change, the first byte took %v, want at most 5s", first)
						}
					}
					w.settle(t, "kubespan", 30*time.Second)
					time.Sleep(time.Minute + 10*time.Second)
				}
				return worst
			})
		})
	}
}

// kubeSpanFixture is a mesh of KubeSpan nodes and plain ones.
type kubeSpanFixture struct {
	net    *meshtest.Network
	span   *meshtest.KubeSpan
	random *rand.Rand
	nodes  []*meshtest.Node // the KubeSpan nodes
}

// newKubeSpanFixture starts two plain nodes and three KubeSpan nodes. If the KubeSpan nodes are privileged, only the
// first gets a join address, and the others find the cluster through KubeSpan's peer list.
func newKubeSpanFixture(t *testing.T, seed uint64, unprivileged bool) *kubeSpanFixture {
	random := rand.New(rand.NewPCG(seed, 2))
	link := meshtest.Link{Delay: time.Duration(1+random.IntN(30)) * time.Millisecond, Loss: 0.01 * random.Float64()}
	net := meshtest.NewSeeded(t, link, seed)
	w := &kubeSpanFixture{net: net, span: net.KubeSpan(), random: random}
	w.span.Unprivileged = unprivileged

	o := meshtest.Options{Protocols: []string{"chat/1"}}
	all := []*meshtest.Node{net.Start("p0", o)}
	o.Join = all[:1:1]
	all = append(all, net.Start("p1", o))
	o.KubeSpan = w.span
	for i := range 3 {
		w.nodes = append(w.nodes, net.Start(fmt.Sprintf("k%d", i), o))
		if !unprivileged {
			o.Join = nil
		}
	}
	until(t, time.Minute, "one membership", func() string { return disagreement(append(all, w.nodes...)) })
	return w
}

// pair returns two random KubeSpan nodes.
func (w *kubeSpanFixture) pair() (a, b *meshtest.Node) {
	i := w.random.Perm(len(w.nodes))
	return w.nodes[i[0]], w.nodes[i[1]]
}

// reach sends one byte from a to b, and returns how long that took. It retries on new streams, because a stream
// ends if its path is down for more than 300 ms.
func (w *kubeSpanFixture) reach(t *testing.T, a, b *meshtest.Node) time.Duration {
	t.Helper()
	start := time.Now()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	arrived := make(chan struct{})
	go func() {
		defer close(arrived)
		for ctx.Err() == nil {
			if conn, _, err := b.Accept(ctx, "chat/1"); err == nil {
				_, err := conn.Read(make([]byte, 1))
				conn.Close()
				if err == nil {
					return
				}
			}
		}
	}()

	for {
		conn, err := a.Dial(ctx, b.Self(), "chat/1")
		if err != nil {
			t.Fatal(err)
		}
		if _, err := conn.Write([]byte("x")); err == nil {
			_, _ = conn.Read(make([]byte, 1)) // blocks until the stream ends
		}
		conn.Close()
		select {
		case <-arrived:
			return time.Since(start)
		default:
		}
	}
}

// settle waits until all KubeSpan nodes use the given path to each other, and returns how long that took.
func (w *kubeSpanFixture) settle(t *testing.T, want string, limit time.Duration) time.Duration {
	t.Helper()
	return until(t, limit, "path "+want, func() string {
		for _, a := range w.nodes {
			for _, b := range w.nodes {
				if p := path(a, b); a != b && p != want {
					return fmt.Sprintf("%q from %s to %s", p, a.Name, b.Name)
				}
			}
		}
		return ""
	})
}
