package web

import (
	"context"
	"time"
)

const maxResponses = 10 // per second

// responder sends a terminal's responses, such as the cursor's position, to the device. To a program that did not ask
// for it, a response looks like typed input. So it is sent only if the query is fresh, the tab already held the device
// then, and no other program can write. Responses do not postpone the release of an idle tab.
type responder struct {
	sender    *sender
	responses chan terminalResponse

	// Only offer uses these.
	second  time.Time // start of the current second
	offered int       // responses since then
}

type terminalResponse struct {
	text  string
	asked time.Time
	port  *heldPort
}

func newResponder(s *sender) *responder {
	return &responder{sender: s, responses: make(chan terminalResponse, maxResponses)}
}

// offer queues a response, or drops it. asked is zero if the query was replayed.
func (r *responder) offer(text string, asked time.Time) {
	port := r.sender.port.Load()
	if port == nil || asked.Before(port.opened) {
		return
	}

	if time.Since(r.second) >= time.Second {
		r.second, r.offered = time.Now(), 0
	}
	r.offered++
	if r.offered > maxResponses {
		return
	}

	select {
	case r.responses <- terminalResponse{text: text, asked: asked, port: port}:
	default:
	}
}

func (r *responder) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case response := <-r.responses:
			r.send(ctx, response)
		}
	}
}

func (r *responder) send(ctx context.Context, response terminalResponse) {
	if r.sender.checkDevice() != nil || r.sender.checkAlone(ctx, response.port) != nil {
		return
	}
	if waited := time.Since(response.asked); waited <= maxKeyWait && response.port.isUsable() {
		_, _ = response.port.WriteAged([]byte(response.text), waited) // heldPort.hold reports a failed port
	}
}
