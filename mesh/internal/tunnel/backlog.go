package tunnel

import (
	"runtime"
	"time"
)

const (
	// maxBacklog is the maximum number of messages that may be inside wireguard-go, per direction.
	maxBacklog = 16
	// backlogTimeout is how long a message waits for an earlier one to leave wireguard-go. The timeout
	// is needed because messages do not come out if wireguard-go rejects them, or holds them for a
	// handshake.
	backlogTimeout = 5 * time.Millisecond
	// bypassCount is the number of messages that skip the wait after a wait has timed out. This keeps a
	// flood of forged messages from slowing down the socket's reader.
	bypassCount = 4096
)

// backlog keeps bursts out of wireguard-go's queues. Each queued message there uses a buffer of 64 KiB,
// and the process would hold on to that memory. Only one goroutine may call add, but any may call done.
type backlog struct {
	slots      chan struct{} // holds one element for each message inside wireguard-go
	bypassLeft int           // messages that may still skip the wait; see bypassCount
}

func newBacklog() *backlog { return &backlog{slots: make(chan struct{}, maxBacklog)} }

// add counts a message that enters wireguard-go. It waits while too many messages are inside.
func (b *backlog) add() {
	select {
	case b.slots <- struct{}{}:
		return
	default:
	}
	if b.bypassLeft > 0 {
		b.bypassLeft--
		runtime.Gosched() // with one CPU, wireguard-go would otherwise not run until the burst ends
		return
	}
	select {
	case b.slots <- struct{}{}:
	case <-time.After(backlogTimeout):
		b.bypassLeft = bypassCount
		for range maxBacklog {
			b.done()
		}
	}
}

// done counts a message that has left wireguard-go. It never blocks.
func (b *backlog) done() {
	select {
	case <-b.slots:
	default:
	}
}
