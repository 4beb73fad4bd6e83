package web

import (
	"context"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coder/websocket"
)

const (
	maxMonitors  = 16      // limit of signed-in streams
	maxUnacked   = 256_000 // limit of bytes per stream that the tab has not acknowledged
	maxChunk     = 4096    // limit of bytes from the device in one message
	maxSignIn    = 1000    // limit of bytes in a tab's first message
	tokenTimeout = 10 * time.Second
	// Heartbeats are ordinary messages, because Home Assistant's Supervisor drops the payload of pings.
	heartbeatInterval, heartbeatTimeout = 5 * time.Second, 20 * time.Second
	// statusForbidden is HTTP's 403 in the range for applications (RFC 6455, section 7.4.2).
	statusForbidden websocket.StatusCode = 4403
)

// monitors serves the serial monitor: one WebSocket for each tab and device.
type monitors struct {
	*admin
	agent Agent
	slots chan struct{} // capacity maxMonitors; holds one element for each signed-in stream

	terminals atomic.Int32 // number of streams that have a terminal
}

// wait blocks until all streams have ended, and admits no more. http.Server does not track WebSockets.
func (m *monitors) wait() {
	for range maxMonitors {
		m.slots <- struct{}{}
	}
}

func (m *monitors) serve(w http.ResponseWriter, r *http.Request) {
	if !m.isOn() {
		m.refuse(w)
		return
	}

	// An Origin check breaks behind proxies, and adds nothing: browsers never send the token by themselves.
	conn, err := websocket.Accept(w, r, &websocket.AcceptOptions{InsecureSkipVerify: true})
	if err != nil {
		return // Accept has responded
	}
	defer conn.CloseNow()

	ctx, t := r.Context(), newTab(conn)
	conn.SetReadLimit(maxSignIn)
	first, err := t.read(ctx, tokenTimeout)
	if err != nil || !m.accepts(ctx, first.Token) {
		t.end(ctx, statusForbidden, "the admin token was not accepted; sign in again")
		return
	}

	select {
	case m.slots <- struct{}{}:
		defer func() { <-m.slots }()
	default:
		t.end(ctx, websocket.StatusTryAgainLater, "too many serial monitors are open on this host; stop one of them")
		return
	}

	var watcher sync.WaitGroup
	defer watcher.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	watcher.Go(func() {
		m.awaitRevocation(ctx, first.Token)
		cancel()
	})

	conn.SetReadLimit(2 * maxRestored) // allows for base64
	t.run(ctx, &sender{monitors: m, tab: t, device: first.Device}, first)
}
