package tunnel

import (
	"runtime"
	"time"
)

const (
	// maxBacklog is how many messages of one direction may be inside wireguard-go.
	maxBacklog = 16
	// backlogTimeout is how long the next message waits for one of them to come out. None does if
	// wireguard-go refuses them, or holds them until a handshake.
	backlogTimeout = 5 * time.Millisecond
	// bypassCount is how many messages pass without a wait after a wait in vain. So a flood of
	// forged messages can't slow the socket's reader down.
	bypassCount = 4096
)

// backlog keeps a burst out of wireguard-go's queues. There each message takes a buffer of 64 KiB,
// and the process would keep that memory. One goroutine calls add; any may call done.
type backlog struct {
	slots      chan struct{} // an element for each
	bypassLeft int           // messages left of unbounded
}

func newBacklog() *backlog { return &backlog{slots: make(chan struct{}, maxBacklog)} }

// add counts a message for wireguard-go, and waits while that has too many.
func (b *backlog) add() {
	select {
	case b.slots <- struct{}{}:
		return
	default:
	}
	if b.bypassLeft > 0 {
		b.bypassLeft--
		runtime.Gosched() // on one processor, wireguard-go would not run before the burst has ended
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
