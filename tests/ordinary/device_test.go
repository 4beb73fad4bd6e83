package ordinary

import (
	"io"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/internal/lab"
)

// message is a command, a response or a report, with the time at which it was sent or received.
type message struct {
	text string
	at   time.Time
}

// record holds the messages and bytes that one side has sent, or has received. It is safe for concurrent use.
type record struct {
	mu       sync.Mutex
	messages []message
	bytes    []byte
}

func (r *record) addMessage(text string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.messages = append(r.messages, message{text, time.Now()})
}

func (r *record) addBytes(p []byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.bytes = append(r.bytes, p...)
}

func (r *record) contents() ([]message, []byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.messages), slices.Clone(r.bytes)
}

// direction holds the traffic to a device, or from it.
type direction struct{ sent, received record }

// endpoint speaks a protocol at one end of an open port, and records its traffic. It is safe for concurrent use.
type endpoint struct {
	port    io.ReadWriter
	out, in *direction

	mu     sync.Mutex
	framer framer
	unread []byte // an incomplete frame
}

// send writes a message. If that fails, the message counts as lost.
func (e *endpoint) send(text string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.out.sent.addMessage(text)
	e.write(e.framer.frame(text))
}

func (e *endpoint) write(p []byte) {
	e.out.sent.addBytes(p)
	_, _ = e.port.Write(p)
}

// receive calls handle with the messages of each read, until a read fails.
func (e *endpoint) receive(handle func(messages []string)) error {
	buf := make([]byte, 4096)
	for {
		n, err := e.port.Read(buf)
		handle(e.parse(buf[:n]))
		if err != nil {
			return err
		}
	}
}

func (e *endpoint) parse(p []byte) (messages []string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.in.received.addBytes(p)

	e.unread = append(e.unread, p...)
	for len(e.unread) > 0 {
		size, text, reply := e.framer.cut(e.unread)
		if size == 0 {
			break
		}

		e.unread = e.unread[size:]
		if len(reply) > 0 {
			e.write(reply)
		}
		if text != "" {
			e.in.received.addMessage(text)
			messages = append(messages, text)
		}
	}
	return messages
}

// device is a PTY that responds to each request.
type device struct {
	role
	tty           *lab.TTY
	path, address string // where its program opens it, depending on the way

	commands, replies direction
	endpoint          *endpoint
	numbers           atomic.Int32
}

func newDevice(t *testing.T, r role) *device {
	var serving sync.WaitGroup
	t.Cleanup(serving.Wait)

	d := &device{role: r, tty: lab.NewTTY(t)}
	d.endpoint = &endpoint{port: d.tty, out: &d.replies, in: &d.commands, framer: r.kind.protocol.newFramer()}
	serving.Go(func() { _ = d.endpoint.receive(d.respond) }) // fails when the test ends
	return d
}

func (d *device) respond(commands []string) {
	for _, command := range commands {
		if response := d.kind.protocol.respond(command); response != "" {
			time.Sleep(responseTime(command))
			d.endpoint.send(response)
		}
	}
}

func responseTime(command string) time.Duration {
	if strings.HasPrefix(command, slowQuery) {
		return 3 * time.Second
	}
	return 10 * time.Millisecond
}

// nextNumber returns a number that makes a message unique.
func (d *device) nextNumber() int { return int(d.numbers.Add(1)) }

// report makes the device send a message by itself. It returns false if the protocol has no such message.
func (d *device) report() bool {
	text := d.kind.protocol.report(d.nextNumber())
	if text != "" {
		d.endpoint.send(text)
	}
	return text != ""
}

// isTransparent reports whether even the acknowledgements must arrive unchanged. Otherwise an agent sends its own.
func (d *device) isTransparent() bool { return d.kind.assist == "" && !d.isZWaveProxy() }

func (d *device) isZWaveProxy() bool { return d.way == byESPHome && d.kind.name == zwave.name }

// forgetTraffic clears the records, after an agent has identified the device.
func (d *device) forgetTraffic() {
	for _, r := range []*record{&d.commands.sent, &d.commands.received, &d.replies.sent, &d.replies.received} {
		r.mu.Lock()
		r.messages, r.bytes = nil, nil
		r.mu.Unlock()
	}
}
