package mesh_test

import (
	"encoding/binary"
	"io"
	"net"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/meshtest"
)

// The lengths of stalls depend only on the seed, and not on the traffic between them.
func TestStallsFollowTheSeed(t *testing.T) {
	lengths := func(seed uint64, datagrams int) (all []time.Duration) {
		synctest.Test(t, func(t *testing.T) {
			network := meshtest.NewSeeded(t, meshtest.Link{Loss: 0.5}, seed)
			socket := network.Socket()
			for range 500 {
				for range datagrams {
					_ = socket.WriteTo([]byte{1}, socket.LocalAddr(), netip.Addr{})
				}
				length := network.Stall(socket.LocalAddr())
				all = append(all, length)
				time.Sleep(length)
			}
		})
		return all
	}

	first := lengths(1, 0)
	if !slices.Equal(first, lengths(1, 3)) {
		t.Error("one seed gives different stalls")
	}
	if slices.Equal(first, lengths(2, 0)) {
		t.Error("two seeds give the same stalls")
	}

	least, most := slices.Min(first), slices.Max(first)
	if least < 100*time.Millisecond || least > 200*time.Millisecond {
		t.Errorf("the shortest stall lasts %v, want 100ms to 200ms", least)
	}
	if most < 2900*time.Millisecond || most > 3*time.Second {
		t.Errorf("the longest stall lasts %v, want 2.9s to 3s", most)
	}
}

// flow carries packets in one direction.
type flow struct {
	send    func([]byte) error
	receive func([]byte) error
}

func datagramFlow(from, to mesh.Socket) flow {
	return flow{
		func(b []byte) error { return from.WriteTo(b, to.LocalAddr(), netip.Addr{}) },
		func(b []byte) error { _, _, _, _, err := to.ReadFrom(b); return err },
	}
}

func segmentFlow(from, to net.Conn) flow {
	return flow{
		func(b []byte) error { _, err := from.Write(b); return err },
		func(b []byte) error { _, err := io.ReadFull(to, b); return err },
	}
}

// The number and spacing of a flow's packets. Even the shortest stall holds back more of them than fit in a
// receive queue.
const (
	flowPackets = 4000
	packetGap   = 50 * time.Microsecond
)

// check sends numbered packets, and verifies that they arrive in order and on time. due maps a packet's scheduled
// send time to its expected arrival time, both relative to the start of the call.
func (f flow) check(t *testing.T, name string, due func(sent time.Duration) time.Duration) {
	start := time.Now()
	go func() {
		for i := range flowPackets {
			time.Sleep(time.Duration(i)*packetGap - time.Since(start))
			if err := f.send(binary.BigEndian.AppendUint32(nil, uint32(i))); err != nil {
				t.Errorf("%s: send packet %d: %v", name, i, err)
				return
			}
		}
	}()

	b := make([]byte, 4)
	for i := range flowPackets {
		err := f.receive(b)
		got, want := int(binary.BigEndian.Uint32(b)), due(time.Duration(i)*packetGap)
		if err != nil || got != i || time.Since(start) != want {
			t.Errorf("%s: packet %d after %v, want %d after %v; %v", name, got, time.Since(start), i, want, err)
			return
		}
	}
}

// Packets to and from a stalled host, including those in flight to it, are held until the stall ends. None is lost
// or reordered, and other traffic is not delayed.
func TestStallHoldsPackets(t *testing.T) {
	const begin = 25*time.Millisecond + packetGap/2
	for name, stalls := range map[string]int{"no stall": 0, "one stall": 1, "stalls that overlap": 5} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				network := meshtest.New(t, lan)
				host, peer, other := network.Socket(), network.Socket(), network.Socket()
				gateway := network.Addr()
				line := network.Line(gateway)
				line.Set(meshtest.Shape{Delay: lan.Delay})
				near, far := line.TCP()
				defer near.Close()

				var mu sync.Mutex
				ends := map[netip.AddrPort]time.Duration{}
				released := func(addr netip.AddrPort, at time.Duration) time.Duration {
					mu.Lock()
					defer mu.Unlock()
					if at < begin {
						return at
					}
					return max(at, ends[addr])
				}

				var running sync.WaitGroup
				run := func(name string, f flow, from, to netip.AddrPort) {
					running.Go(func() {
						f.check(t, name, func(sent time.Duration) time.Duration { return released(to, released(from, sent)+lan.Delay) })
					})
				}
				run("from the host", datagramFlow(host, peer), host.LocalAddr(), peer.LocalAddr())
				run("to the host", datagramFlow(peer, host), peer.LocalAddr(), host.LocalAddr())
				run("between others", datagramFlow(peer, other), peer.LocalAddr(), other.LocalAddr())
				run("TCP from the host", segmentFlow(near, far), gateway, peer.LocalAddr())
				run("TCP to the host", segmentFlow(far, near), peer.LocalAddr(), gateway)

				time.Sleep(begin)
				mu.Lock()
				for range stalls {
					for _, addr := range []netip.AddrPort{host.LocalAddr(), gateway} {
						ends[addr] = begin + network.Stall(addr)
					}
				}
				mu.Unlock()
				running.Wait()
			})
		})
	}
}
