package bench

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

// Each stranger sends as many packets as the agent tries to decrypt from one address.
const (
	strangerCount    = 10
	strangerInterval = 5 * time.Millisecond
	strangerRound    = 5 * time.Second
)

// BenchmarkStranger measures what a flood of join messages without the secret costs an agent that has few or many secrets,
// and whether it delays a host that has the current one.
func BenchmarkStranger(b *testing.B) {
	lab.NeedRoot(b)
	tb, s := interruptible(b), newSamples(b)
	names := []string{"edge", "consumer"}
	for i := range strangerCount {
		names = append(names, fmt.Sprint("stranger", i))
	}
	n, secret := lab.NewNetwork(tb, names...), lab.NewSecret(tb)
	edge := lab.StartAgent(tb, n.Host("edge"), "edge", secret, quietly(nil))

	for _, secrets := range []uint32{1, 13, 1024} {
		progress("stranger, %d secrets", secrets)
		rotateTo(tb, edge, secrets)
		name, pids := fmt.Sprintf("secrets-%d", secrets), []int{edge.PID}
		for round := range *roundsFlag {
			s.add(name, "join_quiet", round, timeJoin(tb, n, secret).Seconds(), "s")

			before := cpuTime(tb, pids)
			sent, stop := floodJoins(tb, n, names[2:])
			pause(tb, strangerRound)
			s.add(name, "cpu_per_packet", round, (cpuTime(tb, pids)-before).Seconds()/float64(sent.Load()), "s")
			s.add(name, "join_flooded", round, timeJoin(tb, n, secret).Seconds(), "s")
			stop()
		}
	}

	finish(b, s, func(w io.Writer) { listTable(w, s) })
}

// rotateTo rotates the secret until the key with this number is in use. The agent must have no permanent member.
func rotateTo(tb testing.TB, a *lab.Agent, number uint32) {
	tb.Helper()
	for isDone := false; !isDone; {
		wait.For(tb, "the last rotation", wait.Every(time.Millisecond, func() error {
			status, err := a.Client().Status(tb.Context())
			switch {
			case err != nil:
				return err
			case status.Key.Rotation != nil && status.Key.Rotation.Phase != mesh.PhaseDone.String():
				return fmt.Errorf("the rotation is at %+v", status.Key.Rotation)
			case status.Key.Number >= number:
				isDone = true
				return nil
			}
			_, err = a.Client().RotateSecret(tb.Context(), client.RotateRequest{})
			return err
		}))
	}
}

// timeJoin starts a new agent with the current secret, and returns the time until it lists the edge as online.
func timeJoin(tb testing.TB, n *lab.Network, secret string) time.Duration {
	tb.Helper()
	began := time.Now()
	settings := lab.Settings{"node": lab.Settings{"ephemeral": true}, "cluster": joining(n.Host("edge"))}
	consumer := lab.StartAgent(tb, n.Host("consumer"), "consumer", secret, quietly(settings))
	defer consumer.Stop()

	wait.For(tb, "the join", wait.Every(time.Millisecond, func() error {
		nodes, err := consumer.Client().Nodes(tb.Context())
		if err == nil && !slices.ContainsFunc(nodes, func(n client.Node) bool { return n.Name == "edge" && n.State == client.NodeAlive }) {
			err = errors.New("the edge is not online")
		}
		return err
	}))
	return time.Since(began)
}

// floodJoins makes the given hosts send the edge random first messages of a join handshake, until stop is called.
func floodJoins(tb testing.TB, n *lab.Network, strangers []string) (sent *atomic.Int64, stop func()) {
	tb.Helper()
	const typeFirst, firstLen = 5, 1200 // see mesh/internal/join
	to := net.UDPAddrFromAddrPort(netip.AddrPortFrom(n.Host("edge").Addr, mesh.DefaultPort))
	ctx, cancel := context.WithCancel(tb.Context())
	sent = new(atomic.Int64)

	var sending sync.WaitGroup
	for _, name := range strangers {
		var conn *net.UDPConn
		if err := n.Host(name).Do(func() (err error) { conn, err = net.DialUDP("udp", nil, to); return err }); err != nil {
			cancel()
			tb.Fatal(err)
		}
		sending.Go(func() {
			defer conn.Close()
			packet := make([]byte, firstLen)
			for tick := time.Tick(strangerInterval); ctx.Err() == nil; <-tick {
				_, _ = rand.Read(packet) // never fails
				packet[0] = typeFirst
				if _, err := conn.Write(packet); err == nil {
					sent.Add(1)
				}
			}
		})
	}
	return sent, func() { cancel(); sending.Wait() }
}
