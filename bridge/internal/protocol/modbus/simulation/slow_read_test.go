package simulation_test

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/protocol/modbus"
	"github.com/serialspan/serialspan/bridge/internal/protocol/modbus/consumer"
)

const (
	slowAddress = 200
	slowRead    = 8 * time.Second
)

// step is a request of a writer, and the pause after it.
type step struct {
	Request []byte
	Pause   time.Duration
}

// writer is a program that sends all its requests while the server works on a slow read.
type writer struct {
	*program
	Steps  []step
	Closes bool // disconnects after its last pause

	mu        sync.Mutex
	responses [][]byte // indexed by step; Modbus TCP only
}

// newWriter returns a writer that switches its own register on and off, with pauses both shorter and longer than
// MinClientTimeout.
func newWriter(r *rand.Rand, p *program) *writer {
	address := byte(p.number)
	on, off := modbus.Seal([]byte{1, 6, 0, address, 0, 1}), modbus.Seal([]byte{1, 6, 0, address, 0, 0})
	w := &writer{program: p, Closes: r.IntN(2) == 0}
	for range 1 + r.IntN(4) {
		request := oneOf(r, on, on, on, off)
		if p.Way == consumer.Numbered && r.IntN(6) == 0 {
			request = readOf(1, address, 1)
		}
		w.Steps = append(w.Steps, step{request, oneOf(r, 0, modbus.MinClientTimeout-ms, modbus.MinClientTimeout, time.Second)})
	}
	w.responses = make([][]byte, len(w.Steps))
	return w
}

func (w *writer) run() {
	u := w.current()
	for i, s := range w.Steps {
		if w.Way == consumer.PTY {
			_ = u.Send(s.Request) // a failure would show up in the counts
		} else {
			w.client.Ask(u.Modbus, s.Request, func(answer []byte) {
				w.mu.Lock()
				defer w.mu.Unlock()
				w.responses[i] = answer
			})
		}
		time.Sleep(s.Pause)
	}

	switch {
	case !w.Closes:
	case w.Way == consumer.PTY:
		u.Finish(time.Minute, nil)
	default:
		w.client.Disconnect(u.Modbus)
	}
}

// fate is the expected outcome of a request.
type fate int

const (
	executed fate = iota
	replaced
	dropped
)

// fates returns the expected outcome of each step, following the rules in the manual.
func (w *writer) fates() []fate {
	fates := make([]fate, len(w.Steps))
	outstanding := 1
	for i := 1; i < len(w.Steps); i++ {
		before := w.Steps[i-1]
		isSameWrite := !modbus.IsRead(before.Request) && bytes.Equal(before.Request, w.Steps[i].Request)
		isTCPRetry := outstanding == 1 && before.Pause >= modbus.MinClientTimeout
		if isSameWrite && (isTCPRetry || w.Way == consumer.PTY) {
			fates[i-1] = replaced
		} else {
			outstanding++
		}
	}

	hasGivenUp := w.Closes && w.Steps[len(w.Steps)-1].Pause >= modbus.MinClientTimeout
	for i, s := range w.Steps {
		if hasGivenUp && fates[i] == executed && !modbus.IsRead(s.Request) {
			fates[i] = dropped
		}
	}
	return fates
}

// check compares the writes at the server, the responses and the counts with the expected outcomes. It returns the
// expected number of cancelled requests.
func (w *writer) check(t *testing.T, received []try) (cancelled uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()

	var got, want [][]byte
	for _, r := range received {
		if !modbus.IsRead(r.request) && int(r.request[3]) == w.number {
			got = append(got, r.request)
		}
	}

	for i, fate := range w.fates() {
		request := w.Steps[i].Request
		if modbus.IsRead(request) {
			continue
		}
		if fate == executed {
			want = append(want, request)
		} else {
			cancelled++
		}
		response := [...][]byte{executed: request, replaced: nil, dropped: modbus.Exception(request, modbus.PathUnavailable)}[fate]
		if w.Way == consumer.Numbered && !bytes.Equal(w.responses[i], response) {
			t.Errorf("request %d of program %d gets % x, want % x", i, w.number, w.responses[i], response)
		}
	}

	if !slices.EqualFunc(got, want, bytes.Equal) {
		t.Errorf("the server has received % x from program %d, want % x", got, w.number, want)
	}
	// The session of a PTY may end before the owner has reported what it has cancelled.
	hasEnded := w.Way == consumer.PTY && w.Closes
	if counts := w.record.Counts(); counts.Cancelled != cancelled && !hasEnded {
		t.Errorf("program %d counts %+v, want %d cancelled", w.number, counts, cancelled)
	}
	return cancelled
}

// playBehindSlowRead queues writes behind a slow read. Writes that their program abandons must be counted and
// never sent. All others must be sent once, in order, right after the read.
func playBehindSlowRead(t *testing.T, seed uint64) {
	r := rand.New(rand.NewPCG(seed, 5))
	pl := &plan{Seed: seed, Gateway: true, Server: &quirks{IsSlowAtAddress: true}, Units: []simUnit{{Kind: fast, Think: 20 * ms}}}
	pl.Programs = []programConfig{{Way: consumer.Numbered, Timeout: time.Minute}}
	for range 3 {
		pl.Programs = append(pl.Programs, programConfig{Way: oneOf(r, consumer.Numbered, consumer.Numbered, consumer.PTY)})
	}

	withFixture(t, pl, func(w *fixture) {
		programs := programsOf(pl)
		for _, p := range programs {
			w.attach(p)
		}
		time.Sleep(time.Second)

		var running sync.WaitGroup
		running.Go(func() { programs[0].byTCP(readOf(1, slowAddress, 1)) })
		latest := time.Now().Add(slowRead + time.Second)
		time.Sleep(500 * ms)

		var writers []*writer
		for _, p := range programs[1:] {
			writers = append(writers, newWriter(r, p))
			running.Go(writers[len(writers)-1].run)
		}
		running.Wait()
		time.Sleep(30 * time.Second)
		w.wire.end()

		var cancelled uint64
		for _, writer := range writers {
			cancelled += writer.check(t, w.server.received)
		}
		if counts := w.Publisher.ModbusUnits()[0]; counts.Cancelled != cancelled {
			t.Errorf("the owner counts %+v, want %d cancelled", counts, cancelled)
		}
		if last := w.server.received[len(w.server.received)-1]; last.at.After(latest) {
			t.Errorf("% x is sent %v too late", last.request, last.at.Sub(latest))
		}
		if t.Failed() {
			for _, writer := range writers {
				t.Logf("program %d, way %d: %v, closes: %v", writer.number, writer.Way, writer.Steps, writer.Closes)
			}
		}
	})
}
