package bench

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/coder/websocket"
	"github.com/coder/websocket/wsjson"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

// ackBytes is how much a tab receives before it acknowledges. It is far below the agent's window.
const ackBytes = 16_000

// tab plays a browser tab with a terminal. cmd/serialspan/internal/web/monitor_tab.go defines the messages.
type tab struct {
	conn    *websocket.Conn
	buffer  bytes.Buffer // holds the latest message
	unacked int
}

type tabRequest map[string]any

// tabMessage is JSON from the agent. Decoding all of a flood would delay the round trips that this process measures.
type tabMessage []byte

// field returns the first string with this key, which must contain no escapes.
func (m tabMessage) field(key string) string {
	_, rest, _ := bytes.Cut(m, []byte(`"`+key+`":"`))
	value, _, _ := bytes.Cut(rest, []byte(`"`))
	return string(value)
}

// openTab starts to watch a device.
func openTab(tb testing.TB, a *lab.Agent, device string) *tab {
	tb.Helper()
	ctx, cancel := context.WithTimeout(tb.Context(), wait.Limit)
	defer cancel()
	a.WaitDevice(device)
	found, err := a.Client().Resolve(ctx, device)
	if err != nil {
		tb.Fatal(err)
	}

	dial := func(_ context.Context, network, address string) (conn net.Conn, err error) {
		err = a.Host().Do(func() (err error) {
			conn, err = net.Dial(network, address)
			return err
		})
		return conn, err
	}
	options := &websocket.DialOptions{HTTPClient: &http.Client{Transport: &http.Transport{DialContext: dial}}}
	conn, _, err := websocket.Dial(ctx, "ws://"+webAddress+"/monitor", options)
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() { _ = conn.CloseNow() })
	conn.SetReadLimit(-1)

	t := &tab{conn: conn}
	t.ask(tb, tabRequest{"token": adminToken, "device": device + "@" + found.Device.NodeID.String()}, "watching")
	return t
}

func (t *tab) openTerminal(tb testing.TB, cols, rows int) {
	tb.Helper()
	t.ask(tb, tabRequest{"op": "terminal", "size": map[string]int{"cols": cols, "rows": rows}}, "frame")
}

// ask sends a request, and waits for a message of the given type.
func (t *tab) ask(tb testing.TB, request tabRequest, response string) {
	tb.Helper()
	t.exchange(tb, request, func(m tabMessage) bool { return m.field("type") == response })
}

// exchange sends a request, and reads messages until isLast accepts one.
func (t *tab) exchange(tb testing.TB, request tabRequest, isLast func(tabMessage) bool) {
	tb.Helper()
	ctx, cancel := context.WithTimeout(tb.Context(), wait.Limit)
	defer cancel()
	if err := wsjson.Write(ctx, t.conn, request); err != nil {
		tb.Fatalf("send %v: %v", request, err)
	}

	for {
		m, err := t.read(ctx)
		if err != nil {
			tb.Fatalf("wait for the response to %v: %v", request, err)
		}
		if isLast(m) {
			return
		}
	}
}

// read returns the next message, and sends acknowledgements. A message that reports a failure is an error.
func (t *tab) read(ctx context.Context) (m tabMessage, err error) {
	_, r, err := t.conn.Reader(ctx)
	if err != nil {
		return nil, err
	}
	t.buffer.Reset()
	if _, err := t.buffer.ReadFrom(r); err != nil {
		return nil, err
	}
	m = t.buffer.Bytes()

	switch m.field("type") {
	case "event", "frame":
		t.unacked += len(m)
	case "failed", "confirm", "interrupted", "ended", "no terminal":
		return m, fmt.Errorf("the agent sent %s", m)
	}
	if t.unacked >= ackBytes || m.field("type") == "heartbeat" {
		err = wsjson.Write(ctx, t.conn, tabRequest{"op": "ack", "bytes": t.unacked})
		t.unacked = 0
	}
	return m, err
}

// shows reports whether m is a frame with a changed row that ends in key.
func (m tabMessage) shows(key byte) bool {
	var message struct {
		Frame struct{ Changed map[int][]struct{ T string } }
	}
	if json.Unmarshal(m, &message) != nil {
		return false
	}
	for _, spans := range message.Frame.Changed {
		if len(spans) > 0 && strings.HasSuffix(spans[len(spans)-1].T, string(key)) {
			return true
		}
	}
	return false
}
