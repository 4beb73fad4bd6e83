package web

import (
	"context"
	"encoding/json"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coder/websocket"

	"github.com/serialspan/serialspan/bridge/capture"
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/chans"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/view"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/web/terminal"
)

// tabRequest is a JSON message from a browser tab.
type tabRequest struct {
	Op      string `json:"op"`      // after the first message: "ack", "open", "write", "keys", "break", "baud", "release" or "terminal"
	Token   string `json:"token"`   // first message
	Device  string `json:"device"`  // first message: NAME@NODEID
	History bool   `json:"history"` // first message: start with the device's history
	Bytes   uint32 `json:"bytes"`   // ack: size of the events and frames received since the previous ack
	Shared  bool   `json:"shared"`  // open: the user has agreed to send alongside other programs
	Data    []byte `json:"data"`    // write, keys: the bytes to send; terminal: output that clears the screen, or repaints it after an outage
	Baud    uint32 `json:"baud"`    // baud: the new baud rate
	Waited  uint32 `json:"waited"`  // keys: how long they have waited in the tab, in ms
	Clock   int64  `json:"clock"`   // open, write, keys, break, baud: the tab's clock in ms, or 0 if it has none

	Size terminal.Size `json:"size"` // terminal: start it with this size, or resize it
}

// tabMessage is a JSON message to a browser tab. It travels in a binary frame, whose size the tab can read.
type tabMessage struct {
	// Type is "watching", "event", "heartbeat", "interrupted" (the tab may retry) or "ended" for the stream, and "opened" or
	// "released" for the port. Each open, write, keys, break and baud also gets one response: "done", "failed" or "confirm".
	// A request for a terminal leads to "frame" messages, or to "no terminal".
	Type string `json:"type"`
	Text string `json:"text,omitempty"` // a reason, or an event as "serialspan monitor --hex" prints it
	Kind string `json:"kind,omitempty"` // kind of an event
	Data []byte `json:"data,omitempty"` // data of an event
	Past bool   `json:"past,omitempty"` // the event is part of the history

	Frame *terminal.Frame `json:"frame,omitempty"`
}

func (m tabMessage) encode() []byte {
	message, _ := json.Marshal(m) // cannot fail
	return message
}

// tab is the stream to one browser tab. run joins all of its workers.
type tab struct {
	conn    *websocket.Conn
	workers sync.WaitGroup
	sending chan struct{} // capacity 1; full while a worker is in sendCounted
	unacked atomic.Int64  // bytes of events and frames that the tab has not acknowledged
	acked   chan struct{} // capacity 1; signals that unacked has decreased
}

func newTab(conn *websocket.Conn) *tab {
	return &tab{conn: conn, sending: make(chan struct{}, 1), acked: make(chan struct{}, 1)}
}

// run serves a signed-in tab until it disconnects, stops responding or violates the protocol.
func (t *tab) run(ctx context.Context, s *sender, first tabRequest) {
	defer t.workers.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	screen := newScreen(s)
	t.workers.Go(func() { screen.run(ctx) })
	t.workers.Go(func() { t.sendHeartbeats(ctx) })
	t.workers.Go(func() {
		err, status := t.watch(ctx, s, screen, first.History), websocket.StatusTryAgainLater
		if err != nil && client.AsError(err).Code == client.Refused {
			status = websocket.StatusNormalClosure
		}
		t.end(ctx, status, s.explain(err))
	})

	for {
		request, err := t.read(ctx, heartbeatTimeout)
		if err != nil {
			return
		}
		switch request.Op {
		case "ack":
			t.unacked.Add(-int64(request.Bytes)) // a tab that overstates this is still limited by TCP
			chans.Signal(t.acked)
		case "terminal":
			screen.ask(request)
		case "open", "write", "keys", "break", "baud":
			s.start(ctx, request)
		case "release":
			s.release(errReleased)
		default:
			return
		}
	}
}

func (t *tab) read(ctx context.Context, timeout time.Duration) (request tabRequest, err error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	_, text, err := t.conn.Read(ctx)
	if err == nil {
		err = json.Unmarshal(text, &request)
	}
	return request, err
}

// send sends a message other than an event or a frame. A failed write closes the connection, which ends run.
func (t *tab) send(ctx context.Context, messageType, text string) {
	ctx, cancel := context.WithTimeout(ctx, heartbeatTimeout)
	defer cancel()
	message := tabMessage{Type: messageType, Text: strings.Map(printableRune, text)}.encode()
	_ = t.conn.Write(ctx, websocket.MessageBinary, message)
}

// end closes the stream. The reason travels in a message, because Home Assistant's ingress drops close reasons.
func (t *tab) end(ctx context.Context, status websocket.StatusCode, reason string) {
	messageType := "ended"
	if status == websocket.StatusTryAgainLater {
		messageType = "interrupted"
	}
	t.send(ctx, messageType, reason)
	t.conn.Close(status, "")
}

func (t *tab) sendHeartbeats(ctx context.Context) {
	for chans.Sleep(ctx, heartbeatInterval) {
		t.send(ctx, "heartbeat", "")
	}
}

// watch forwards the device's events. If the tab falls behind, the device's host drops events and reports a gap.
func (t *tab) watch(ctx context.Context, s *sender, screen *screen, history bool) (err error) {
	var monitor *client.Monitor
	var start time.Duration // subtracted from all times, so that past events have negative times
	config, leave := s.control.UseConfig(s.device)
	defer leave()
	config.Unprivileged = true // a browser must not get the passwords that the agent's own user would; this also sets Open.AgentEpoch
	control := client.New(client.Config{Socket: s.control.Socket(), Sessions: &config})
	if history {
		start = session.MaxSince
		monitor, err = control.OpenHistory(ctx, s.device, start)
	} else {
		monitor, err = control.OpenMonitor(ctx, s.device)
	}
	if err != nil {
		return err
	}
	clock := remoteClock{local: time.Now()}
	t.send(ctx, "watching", s.explain(s.checkDevice()))

	var pacer pacer
	encode := eventEncoder()
	return view.ReadAlong(ctx, monitor, func(e capture.Event) error {
		e.At -= start
		screen.add(ctx, e, clock.timeOf(e.At))
		for rest := e.Data; ; {
			n := min(len(rest), maxChunk)
			e.Data, rest = rest[:n], rest[n:]
			e.Text = e.Text[:min(len(e.Text), maxChunk)]

			var message []byte
			if screen.isWanted() && !isHistory(e) { // a flood that the terminal ignores would not be paced otherwise
				pacer.do(ctx, func() { message = encode(e) })
			} else {
				message = encode(e)
			}
			err := t.sendCounted(ctx, message)
			if err != nil || len(rest) == 0 {
				return err
			}
		}
	})
}

func isHistory(e capture.Event) bool { return e.At < 0 && e.Kind != capture.Live }

// eventEncoder returns a function that turns an event into a message. That function is not safe for concurrent use.
func eventEncoder() func(capture.Event) []byte {
	var text strings.Builder
	format := view.Records(&text, true, view.SinceBegin)
	return func(e capture.Event) []byte {
		text.Reset()
		_ = format(e) // a Builder cannot fail
		return tabMessage{Type: "event", Kind: e.Kind.String(), Text: text.String(), Data: e.Data, Past: isHistory(e)}.encode()
	}
}

// sendCounted waits until the message fits within maxUnacked. TCP does not limit it, since browsers and proxies buffer.
func (t *tab) sendCounted(ctx context.Context, message []byte) error {
	t.sending <- struct{}{}
	defer func() { <-t.sending }()

	for t.unacked.Load()+int64(len(message)) > maxUnacked {
		if !chans.Wait(ctx, t.acked) {
			return ctx.Err()
		}
	}
	t.unacked.Add(int64(len(message)))
	return t.conn.Write(ctx, websocket.MessageBinary, message)
}
