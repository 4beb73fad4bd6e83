package vm

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/serialspan/serialspan/tests/wait"
)

// qmp is a client for the QEMU Machine Protocol. mu serializes commands. Events that arrive while a command waits
// for its response are queued.
type qmp struct {
	mu     sync.Mutex
	conn   net.Conn
	out    *json.Encoder
	in     *json.Decoder
	events []qmpEvent // received, but not yet consumed by await
}

type qmpEvent struct {
	name   string
	device string
}

// qmpMessage is a response or an event from QEMU.
type qmpMessage struct {
	Event string
	Data  struct{ Device string }
	Error *struct{ Class, Desc string }
}

// newQMP reads QEMU's greeting from conn, and negotiates capabilities.
func newQMP(conn net.Conn) (*qmp, error) {
	q := &qmp{conn: conn, out: json.NewEncoder(conn), in: json.NewDecoder(conn)}
	_ = conn.SetDeadline(time.Now().Add(wait.Limit))
	var greeting json.RawMessage
	if err := q.in.Decode(&greeting); err != nil {
		return nil, fmt.Errorf("QMP greeting: %w", err)
	}
	return q, q.do("qmp_capabilities", nil)
}

// do runs a command and waits for QEMU's response.
func (q *qmp) do(command string, arguments map[string]any) error {
	q.mu.Lock()
	defer q.mu.Unlock()

	_ = q.conn.SetDeadline(time.Now().Add(wait.Limit))
	message := map[string]any{"execute": command}
	if arguments != nil {
		message["arguments"] = arguments
	}
	if err := q.out.Encode(message); err != nil {
		return fmt.Errorf("QMP %s: %w", command, err)
	}

	for {
		m, err := q.next()
		switch {
		case err != nil:
			return fmt.Errorf("QMP %s: %w", command, err)
		case m.Event != "":
		case m.Error != nil:
			return fmt.Errorf("QMP %s: %s", command, m.Error.Desc)
		default:
			return nil
		}
	}
}

// next reads a message, and queues it if it is an event.
func (q *qmp) next() (qmpMessage, error) {
	var m qmpMessage
	err := q.in.Decode(&m)
	if err == nil && m.Event != "" {
		q.events = append(q.events, qmpEvent{m.Event, m.Data.Device})
	}
	return m, err
}

// await waits for the given event from a device, and removes it from the queue.
func (q *qmp) await(event, device string) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	_ = q.conn.SetDeadline(time.Now().Add(wait.Limit))
	for {
		for i, e := range q.events {
			if e == (qmpEvent{event, device}) {
				q.events = append(q.events[:i], q.events[i+1:]...)
				return nil
			}
		}

		m, err := q.next()
		if err == nil && m.Event == "" {
			err = errors.New("an answer that nobody asked for")
		}
		if err != nil {
			return fmt.Errorf("wait for QMP %s of %s: %w", event, device, err)
		}
	}
}
