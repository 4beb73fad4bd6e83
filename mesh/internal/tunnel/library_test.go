package tunnel_test

import (
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
)

// liveHeap returns the size of all reachable objects, in bytes.
func liveHeap() int64 {
	runtime.GC()
	runtime.GC() // a sync.Pool keeps its spare buffers for one more cycle

	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

// TestQueuedMessagesUse64KiB holds one-byte messages inside wireguard-go: first at a sender that waits for its
// handshake, and then at a blocked receiver. Each must use about 64 KiB, which is the reason for maxBacklog.
// See docs/development/libraries.md.
func TestQueuedMessagesUse64KiB(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("wireguard-go uses buffers of 2 KiB on Windows")
	}

	synctest.Test(t, func(t *testing.T) {
		const messages = 100 // wireguard-go holds up to 128 for a handshake

		f := newFixture(t)
		sender, receiver := f.node(1), f.node(2)
		delivered := make(chan struct{})
		receiver.deliver = func(identity.NodeID, byte, []byte) { delivered <- struct{}{} }
		synctest.Wait()
		f.peer(sender, receiver)
		f.routes(sender, receiver)

		before := liveHeap()
		checkMemory := func(where string) {
			t.Helper()
			synctest.Wait()
			each := (liveHeap() - before) / messages
			if each < 56<<10 || each > 72<<10 {
				t.Errorf("each message that is queued at the %s uses %d bytes, want 56 to 72 KiB", where, each)
			}
		}

		for range messages {
			sender.send(t, receiver, "x")
		}
		time.Sleep(oneWay) // longer than backlogTimeout, but shorter than the handshake
		checkMemory("sender")

		time.Sleep(time.Second)
		checkMemory("receiver")

		for i := range messages {
			select {
			case <-delivered:
			case <-time.After(time.Second):
				t.Fatalf("%d messages arrived, want %d", i, messages)
			}
		}
	})
}
