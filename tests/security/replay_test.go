package security

import (
	"bytes"
	"net"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestReplayAndOversize replays a valid first join message, and then sends oversized and fragmented datagrams. The
// agent may respond to the replayed message at most once, must ignore the rest, and must still accept a real join.
func TestReplayAndOversize(t *testing.T) {
	t.Parallel()
	network := lab.NewNetwork(t, "edge", "joiner", "stranger")
	edgeHost := network.Host("edge")
	device, secret := lab.NewTTY(t), lab.NewSecret(t)
	edge := lab.StartAgent(t, edgeHost, "edge", secret, lab.Settings{
		"mesh": lab.Settings{"lan": false}, "devices": lab.Device("garage-stick", device.Path),
	})

	stranger := listenUDP(t, network.Host("stranger"), lab.MeshPort)
	joiner := lab.StartAgent(t, network.Host("joiner"), "joiner", secret, lab.Settings{
		"mesh": lab.Settings{"lan": false}, "cluster": lab.Settings{"join": []string{network.Host("stranger").Addr.String()}},
	})
	_ = stranger.SetReadDeadline(time.Now().Add(wait.Limit))
	buffer := make([]byte, 2048)
	n, _, err := stranger.ReadFromUDPAddrPort(buffer)
	if err != nil || n != joinFirstLen {
		t.Fatalf("first join message: got %d bytes, %v; want %d", n, err, joinFirstLen)
	}
	first := bytes.Clone(buffer[:n])
	joiner.Kill() // from here on, only the test sends datagrams

	const again = 20
	before := discardedBy(t, edge)
	for range again {
		sendUDP(t, stranger, edgeHost, first)
	}
	waitDiscarded(t, edge, before+again-1)
	if answers := answersFrom(t, stranger, edgeHost, joinFirstLen); answers > 1 {
		t.Errorf("got %d responses to a replayed message, want at most 1", answers)
	}

	sentBefore, memoryBefore := datagramsSent(t, edgeHost), residentMemory(t, edge)
	before = discardedBy(t, edge)
	sent := uint64(0)
	for kind := range 12 {
		for _, size := range []int{joinFirstLen + 1, 1473, 2049, 9000, 65_507} {
			datagram := make([]byte, size)
			copy(datagram, first)
			datagram[0] = byte(kind)
			sendUDP(t, stranger, edgeHost, datagram)
			sent++
			waitDiscarded(t, edge, before+sent)
		}
	}
	wantSilence(t, edge, stranger, sentBefore)
	if grown := residentMemory(t, edge) - memoryBefore; grown > 4<<20 {
		t.Errorf("memory grew by %d bytes, want at most 4 MiB", grown)
	}

	consumer := lab.StartAgent(t, network.Host("joiner"), "consumer", secret, lab.Settings{
		"cluster": lab.Settings{"join": []string{edgeHost.Addr.String()}},
	})
	consumer.WaitDevice("garage-stick")
}

// answersFrom counts the datagrams received from host, and fails if one is longer than most bytes.
func answersFrom(t *testing.T, conn *net.UDPConn, host *lab.Host, most int) (answers int) {
	t.Helper()
	buffer := make([]byte, 2048)
	for {
		_ = conn.SetReadDeadline(time.Now().Add(200 * time.Millisecond))
		n, from, err := conn.ReadFromUDPAddrPort(buffer)
		if err != nil {
			return answers
		}
		if from.Addr().Unmap() != host.Addr {
			continue
		}
		if answers++; n > most {
			t.Errorf("got a response of %d bytes, want no more than the request's %d", n, most)
		}
	}
}
