// Package modbusport is the attachment that serves Modbus TCP for a device that is a Modbus RTU bus.
//
// Besides those of package listener, each client has a goroutine that writes its answers.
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

	"github.com/serialspan/serialspan/bridge/attach/internal/listener"
	"github.com/serialspan/serialspan/bridge/attach/internal/local"
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/modbus"
	"github.com/serialspan/serialspan/bridge/internal/modbus/consumer"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/problem"
)

const (
	// linger is how long the session outlives the last client. Many clients connect for each
	// request.
	linger = 10 * time.Second
	// retryPause is the shortest time between two uses, if the owner refuses them.
	retryPause = 2 * time.Second
	// maxPipelined is how many requests of one client may wait for their answers.
	maxPipelined = 16
	// halfCloseWait is how long the reads of a client that has closed its sending side still wait for their turn.
	// TCP does not tell such a client from one that has left.
	halfCloseWait = 2 * time.Second
)

var (
	errNoBus       = errors.New("the device is not a Modbus bus; update SerialSpan on its host, and set protocol: modbus in its rule")
	errNoModbusTCP = &listener.Refusal{Cause: "it does not speak Modbus TCP", Next: "set the client to Modbus TCP, or use a tcp attachment for RTU over TCP"}
	errRTU         = errors.New("it sent Modbus RTU")
)

// Port is the local.Side of a port for Modbus TCP.
type Port struct {
	attachment *local.Attachment
	listener   *listener.Port
}

// New returns a Port that does nothing until Run. browsers is as in listener.New.
func New(a *local.Attachment, browsers *atomic.Uint64) *Port {
	return &Port{attachment: a, listener: listener.New(a, listener.TCP(a.Spec), cmp.Or(a.Spec.MaxClients, client.DefaultMaxClients), browsers)}
}

// Run implements local.Side.
func (p *Port) Run(ctx context.Context) {
	var workers sync.WaitGroup
	defer workers.Wait()
	s := &server{workers: &workers, record: &p.attachment.Modbus, start: func(to discardSink, ended func(error)) *use.Use {
		return p.attachment.StartUse(ctx, &workers, local.UseSpec{Sink: to, Ended: ended})
	}}
	p.listener.Run(ctx, &workers, func(ctx context.Context, c *listener.Conn) error {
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
	s.Clients = p.listener.Clients()
	return s
}

// Problems implements local.Side.
func (p *Port) Problems() []problem.Problem { return p.attachment.Problems(p.listener.Problem()) }

// server serves the Modbus TCP clients of a listener. They share one use, which begins with
// the first request. A client stays connected while the device is away, and gets exceptions.
type server struct {
	start   func(to discardSink, ended func(error)) *use.Use
	workers *sync.WaitGroup
	record  *use.ModbusRecord

	mu         sync.Mutex
	clients    int
	use        *use.Use    // nil: there is none
	useStarted time.Time   // of the last use
	ending     bool        // use is cancelled
	idle       *time.Timer // ends use; nil: never set
}

// serve answers one client, until it closes or sends something other than Modbus TCP. It returns an
// error for the latter.
func (s *server) serve(conn net.Conn) error {
	s.addClients(+1)
	defer s.addClients(-1)
	responses, slots := make(chan []byte, maxPipelined), make(chan struct{}, maxPipelined)
	s.workers.Go(func() {
		for response := range responses {
			if response != nil {
				_, _ = conn.Write(response) // the reader gets an error too
			}
			<-slots
		}
	})
	var requester use.ModbusConnection
	var latest atomic.Int64 // when the client has last asked, as a duration since began
	began := time.Now()
	defer func() { // a client that has closed its sending side still gets its answers
		wait := halfCloseWait
		if s.hasGivenUp(time.Since(began) - time.Duration(latest.Load())) {
			wait = 0
		}
		defer time.AfterFunc(wait, func() { s.withUse(requester.Leave) }).Stop()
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
				s.withUse(requester.Disconnect)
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
			if response == nil || (isReadTimeout && s.hasGivenUp(untilLatest)) { // libmodbus would take it for the next answer
				responses <- nil
			} else {
				responses <- modbus.TCP(transaction, response)
			}
		})
	}
}

// isRTU reports whether a client's bytes are Modbus RTU. A request for address 0 also passes for a header
// of Modbus TCP, and its CRC would be the request. size is that of the Modbus TCP request in p; 0: none.
func isRTU(p []byte, size int) bool {
	n := modbus.BeginsWithRequest(p)
	return n > 0 && (n >= size || modbus.BeginsWithRequest(p[n:]) > 0)
}

// hasGivenUp reports whether a client of a Modbus TCP server waits no more for a read, if it has closed or asked
// again this long after it.
func (s *server) hasGivenUp(waited time.Duration) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return waited >= modbus.LeastPatience && s.use != nil && use.IsModbusServer(s.use)
}

// withUse calls f with the use, if there is one.
func (s *server) withUse(f func(*use.Use)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.use != nil {
		f(s.use)
	}
}

// submit is use.ModbusConnection.Ask, but may call done at once.
func (s *server) submit(requester *use.ModbusConnection, request []byte, done func(response []byte)) {
	if u := s.current(); u != nil {
		requester.Ask(u, request, done)
		return
	}
	s.record.Count(consumer.Unsent)
	s.record.Excuse()                               // the attachment's status says why there is no use
	if request[0] == 0 && !modbus.IsRead(request) { // a broadcast
		done(nil)
	} else {
		done(modbus.Exception(request, modbus.PathUnavailable))
	}
}

// current returns the use, and starts one if there is none. It returns nil if the last one has
// failed just now.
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
		s.use = s.start(discardSink{s.requireModbus}, func(error) {
			s.mu.Lock()
			defer s.mu.Unlock()
			s.use = nil
			s.ending = false
		})
	}
	return s.use
}

// requireModbus ends a session that an owner of an older version has accepted.
func (s *server) requireModbus() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.use.IsModbus() {
		s.use.Cancel(errNoBus)
	}
}

// addClients counts a client that comes or leaves.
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

// discardSink is the Sink of a use that has only requests and answers.
type discardSink struct{ begins func() }

func (s discardSink) SessionBegins(bool)                   { s.begins() }
func (discardSink) Write(p []byte) (int, error)            { return len(p), nil }
func (discardSink) TryWrite(p []byte) (int, error)         { return len(p), nil }
func (discardSink) SetWriteDeadline(time.Time) error       { return nil }
func (discardSink) Apply(context.Context, session.Control) {}
func (discardSink) Purge(uint64)                           {}
