package mesh_test

import (
	"context"
	"fmt"
	"net/netip"
	"syscall"
	"testing"
	"time"

	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/tests/wait"
)

// BenchmarkIdle measures the CPU usage of idle members, starting a minute after they have joined. All members run
// in one process, in real time, on loopback sockets. Run it with -benchtime 1x. Each cluster size takes two
// minutes.
func BenchmarkIdle(b *testing.B) {
	for _, members := range []int{3, 10, 50} {
		b.Run(fmt.Sprintf("members=%d", members), func(b *testing.B) {
			ctx, cancel := context.WithCancel(context.Background())
			done := make(chan error, members)
			nodes := loopback(b, ctx, members, done)

			for range b.N {
				time.Sleep(time.Minute)
				before, start := processorTime(b), time.Now()
				time.Sleep(time.Minute)
				used := processorTime(b) - before
				share := used.Seconds() / time.Since(start).Seconds() / float64(members)
				b.ReportMetric(100*share, "%cpu/member")
			}

			cancel()
			for range nodes {
				if err := <-done; err != nil {
					b.Error(err)
				}
			}
		})
	}
}

// loopback starts members on the loopback interface, and waits until they all see each other as alive.
func loopback(b *testing.B, ctx context.Context, members int, done chan<- error) (nodes []*mesh.Mesh) {
	b.Helper()
	secret, err := identity.NewSecret()
	if err != nil {
		b.Fatal(err)
	}

	var join []string
	for i := range members {
		store, err := mesh.OpenStore(b.TempDir(), fmt.Sprint("machine ", i))
		if err != nil {
			b.Fatal(err)
		}
		socket, err := mesh.ListenUDP("127.0.0.1:0")
		if err != nil {
			b.Fatal(err)
		}
		m, err := mesh.New(mesh.Config{
			Store: store, Secret: secret, Name: fmt.Sprintf("m%d", i), Socket: socket, Join: join,
			Addresses: func() ([]netip.Addr, error) { return nil, nil },
		})
		if err != nil {
			b.Fatal(err)
		}

		go func() {
			err := m.Run(ctx)
			socket.Close()
			store.Close()
			done <- err
		}()
		nodes = append(nodes, m)
		join = []string{nodes[0].Status().Listen.String()}
	}

	for _, n := range nodes {
		wait.Until(b, "all members to be alive", func() bool {
			alive := 0
			for _, m := range n.Members() {
				if m.State == mesh.Alive {
					alive++
				}
			}
			return alive >= members
		})
	}
	return nodes
}

func processorTime(b *testing.B) time.Duration {
	b.Helper()
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		b.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
