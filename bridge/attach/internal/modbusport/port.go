// Package modbusport implements the attachment that serves Modbus TCP for a device that is a Modbus RTU bus.
//
// In addition to the goroutines of package sockport, each client has one that writes its responses.
package modbusport

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/serialspan/serialspan/bridge/attach/internal/local"
	"github.com/serialspan/serialspan/bridge/attach/internal/sockport"
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/protocol/modbus"
	"github.com/serialspan/serialspan/bridge/internal/protocol/modbus/consumer"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/problem"
)

const (
	// linger is how long the session stays open after the last client has disconnected. Many clients
	// open a new connection for each request.
	linger = 10 * time.Second
	// retryPause is the minimum time between the starts of two Uses. It limits retries when the owner
	// refuses them.
	retryPause = 2 * time.Second
	// maxPipelined is the maximum number of outstanding requests per client.
	maxPipelined = 16
	// halfCloseWait is how long the queued read requests of a client are kept after it has closed its
	// sending side. TCP cannot distinguish such a client from one that has disconnected completely.
	halfCloseWait = 2 * time.Second
)

var (
	errNoModbusTCP = &sockport.Refusal{Cause: "it does not speak Modbus TCP", Next: "set the client to Modbus TCP, or use a tcp attachment for RTU over TCP"}
	errRTU         = errors.New("it sent Modbus RTU")
)

// Port is the local.Side of a port for Modbus TCP.
type Port struct {
	attachment *local.Attachment
	socket     *sockport.Port
}

// New returns a Port that does nothing until Run. It passes open and browsers to sockport.New.
func New(a *local.Attachment, open sockport.Open, browsers *atomic.Uint64) *Port {
	return &Port{attachment: a, socket: sockport.New(a, open, cmp.Or(a.Spec.MaxClients, client.DefaultMaxClients), browsers)}
}

// Run implements local.Side.
func (p *Port) Run(ctx context.Context) {
	var workers sync.WaitGroup
	defer workers.Wait()
	s := &server{workers: &workers, record: &p.attachment.Modbus, start: func(ended func(error)) *use.Use {
		return p.attachment.StartUse(ctx, &workers, local.UseSpec{Sink: discardSink{}, Ended: ended})
	}}
	p.socket.Run(ctx, &workers, func(ctx context.Context, c *sockport.Conn) error {
		defer context.AfterFunc(ctx, func() { _ = c.Close() })()
		err := s.serve(c)
		if errors.Is(err, errRTU) {
			s.record.NoteWrongWay(consumer.Numbered)
			return err
		}
		if err != nil {
			return errNoModbusTCP
		}
		return nil
	})
}

// Status implements local.Side.
func (p *Port) Status() use.Status {
	s := p.attachment.Status()
	s.Clients = p.socket.Clients()
	return s
}

// Problems implements local.Side.
func (p *Port) Problems() []problem.Problem { return p.attachment.Problems(p.socket.Problem()) }

// server serves the Modbus TCP clients of a listening socket. They share one Use, which starts with the first
// request. While the device is unavailable, clients stay connected and receive exception responses.
type server struct {
	start   func(ended func(error)) *use.Use
	workers *sync.WaitGroup
	record  *use.ModbusRecord

	mu         sync.Mutex
	clients    int
	use        *use.Use    // the current Use, or nil
	useStarted time.Time   // when the latest Use was started
	ending     bool        // use has been cancelled, but has not ended yet
	idle       *time.Timer // cancels use after linger; nil until first needed
}

// serve handles the requests of one client, until the client disconnects or sends something other than
// Modbus TCP. It returns an error in the second case.
func (s *server) serve(conn net.Conn) error {
	s.addClients(+1)
	defer s.addClients(-1)

	responses, slots := make(chan []byte, maxPipelined), make(chan struct{}, maxPipelined)
	s.workers.Go(func() {
		for response := range responses {
			if response != nil {
				_, _ = conn.Write(response) // if this fails, the read loop below fails too
			}
			<-slots
		}
	})

	var requester use.ModbusConnection
	var latest atomic.Int64 // the time of the client's latest request, as a duration since began
	began := time.Now()
	defer func() { // a client that has closed its sending side still gets its responses
		wait := halfCloseWait
		if s.hasGivenUp(time.Since(began) - time.Duration(latest.Load())) {
			wait = 0
		}
		defer time.AfterFunc(wait, func() { s.withBus(requester.Leave) }).Stop()

		for range maxPipelined {
			slots <- struct{}{}
		}
		close(responses)
	}()

	buf := make([]byte, 0, 1024)
	for isFirst := true; ; {
		transaction, request, size, err := modbus.ParseTCP(buf)
		if (isFirst || err != nil) && isRTU(buf, size) {
			return errRTU
		}
		if err != nil {
			return err
		}

		if size == 0 {
			n, err := conn.Read(buf[len(buf):cap(buf)])
			buf = buf[:len(buf)+n]
			if n == 0 && err != nil {
				s.withBus(requester.Disconnect)
				return nil
			}
			continue
		}

		buf = buf[:copy(buf, buf[size:])]
		isFirst = false

		slots <- struct{}{}
		requestedAt := time.Since(began)
		latest.Store(int64(requestedAt))
		s.submit(&requester, request, func(response []byte) {
			isReadTimeout := modbus.IsRead(request) && bytes.Equal(response, modbus.Exception(request, modbus.NoAnswer))
			untilLatest := time.Duration(latest.Load()) - requestedAt
			// Send no timeout exception for a read that the client has given up on. libmodbus would
			// mistake it for the response to its next request.
			if response == nil || (isReadTimeout && s.hasGivenUp(untilLatest)) {
				responses <- nil
			} else {
				responses <- modbus.TCP(transaction, response)
			}
		})
	}
}

// isRTU reports whether a client's bytes are Modbus RTU. size is the length of the Modbus TCP request at
// the start of p, or 0 if there is none. The size alone does not decide: an RTU request for register
// address 0 also parses as Modbus TCP, with its CRC in the place of the request.
func isRTU(p []byte, size int) bool {
	n := modbus.BeginsWithRequest(p)
	return n > 0 && (n >= size || modbus.BeginsWithRequest(p[n:]) > 0)
}

// hasGivenUp reports whether a client has stopped waiting for the response to a read. waited is the time
// from that read until the client disconnected or sent another request. The result can be true only if
// the device is itself a Modbus TCP server.
func (s *server) hasGivenUp(waited time.Duration) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return waited >= modbus.MinClientTimeout && s.use != nil && s.use.IsModbusServer()
}

// withBus calls f with the bus of the Use, if there is one.
func (s *server) withBus(f func(*use.ModbusBus)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.use != nil {
		f(s.use.Modbus)
	}
}

// submit passes a request to use.ModbusConnection.Ask. If there is no Use, it calls done before it returns.
func (s *server) submit(requester *use.ModbusConnection, request []byte, done func(response []byte)) {
	if u := s.current(); u != nil {
		requester.Ask(u.Modbus, request, done)
		return
	}
	s.record.Count(consumer.Unsent)
	s.record.Excuse()                               // the attachment's status already explains why there is no Use
	if request[0] == 0 && !modbus.IsRead(request) { // a broadcast gets no response
		done(nil)
	} else {
		done(modbus.Exception(request, modbus.PathUnavailable))
	}
}

// current returns the current Use, and starts one if there is none. It returns nil if the previous Use
// has ended and was started less than retryPause ago.
func (s *server) current() *use.Use {
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.ending {
		u := s.use
		s.mu.Unlock()
		u.Wait()
		s.mu.Lock()
	}
	if s.use == nil && time.Since(s.useStarted) >= retryPause {
		s.useStarted = time.Now()
		s.use = s.start(func(error) {
			s.mu.Lock()
			defer s.mu.Unlock()
			s.use = nil
			s.ending = false
		})
	}
	return s.use
}

// addClients adjusts the number of clients by change. When no client is left, it schedules the end of the Use.
func (s *server) addClients(change int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.idle != nil {
		s.idle.Stop()
	}
	s.clients += change
	if s.clients > 0 || s.use == nil {
		return
	}
	s.idle = time.AfterFunc(linger, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.clients == 0 && s.use != nil {
			s.ending = true
			s.use.Cancel(use.ErrLocalClosed)
		}
	})
}

// discardSink is the Sink of a Use that carries only Modbus requests and responses. It discards stream
// data and controls.
type discardSink struct{}

func (discardSink) Write(p []byte) (int, error)            { return len(p), nil }
func (discardSink) TryWrite(p []byte) (int, error)         { return len(p), nil }
func (discardSink) SetWriteDeadline(time.Time) error       { return nil }
func (discardSink) Apply(context.Context, session.Control) {}
func (discardSink) Purge(uint64)                           {}
