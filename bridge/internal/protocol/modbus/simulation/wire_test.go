package simulation_test

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/protocol/modbus"
	"github.com/serialspan/serialspan/bridge/internal/protocol/modbus/consumer"
)

// The kinds of simulated units.
const (
	fast     = "fast"
	slow     = "slow"     // responds slowly, but within the timeout
	hiccups  = "hiccups"  // sometimes responds after the timeout
	lossy    = "lossy"    // sometimes does not respond
	dead     = "dead"     // never responds
	sleeping = "sleeping" // stops responding in the middle of the simulation
	odd      = "odd"      // returns two registers when asked for one
)

// simUnit is a simulated unit. Each register's value encodes its unit and address.
type simUnit struct {
	Kind   string
	Think  time.Duration
	Queues bool // queues requests while busy instead of dropping them
	AtZero bool // responds to reads of unit 0
	Moves  bool // write confirmations carry a different address

	free, fellSilent time.Time // when it is next idle, and when it first slept through a request
}

// answerOf returns the unit's correct response to a request.
func (u *simUnit) answerOf(address byte, request []byte) []byte {
	at, count := binary.BigEndian.Uint16(request[2:]), uint16(request[5])
	switch {
	case request[1] != 3 && u.Moves:
		return modbus.Seal([]byte{address, request[1], 0, 9, request[4], request[5]})
	case request[1] != 3:
		return modbus.Seal(append([]byte{address}, request[1:6]...))
	case at%16 == 15:
		return modbus.Seal([]byte{address, 0x83, byte(at/16%4) + 1})
	case u.Kind == odd && count == 1:
		count = 2
	}
	answer := []byte{address, 3, byte(2 * count)}
	for i := range count {
		answer = binary.BigEndian.AppendUint16(answer, uint16(address)<<12+at+i)
	}
	return modbus.Seal(answer)
}

// wire simulates an RS-485 bus in virtual time. Frames take time to transmit, reach the master in chunks, and are
// corrupted if they collide.
type wire struct {
	plan  *plan
	began time.Time

	mu       sync.Mutex
	random   *rand.Rand
	units    []simUnit    // indexed by address - 1
	master   func([]byte) // delivers received bytes to the master
	driving  int          // number of frames being transmitted
	overlaps int
	quiet    time.Time // when the last frame ended
	requests int       // number of requests from the master
	writes   map[string][]time.Time
	done     map[string]bool // writes that were executed
	frames   []try           // log of all frames; answer is nil for a corrupted frame
	over     bool
}

// before formats the frames from the five seconds before end, for failure messages.
func (w *wire) before(end time.Time) (text string) {
	for _, f := range w.frames {
		if f.at.Before(end) && end.Sub(f.at) < 5*time.Second {
			text += fmt.Sprintf("\n%v % .12x, whole: %v", f.at.Sub(w.began), f.request, f.answer != nil)
		}
	}
	return text
}

func newWire(p *plan) *wire {
	return &wire{
		plan: p, began: time.Now(), random: rand.New(rand.NewPCG(p.Seed, 1)), units: slices.Clone(p.Units),
		master: func([]byte) {}, writes: map[string][]time.Time{}, done: map[string]bool{},
	}
}

func (w *wire) time(n int) time.Duration {
	return time.Duration(n) * 10 * time.Second / time.Duration(w.plan.Baud)
}

func (w *wire) connect(master func([]byte)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.master = master
}

// after calls f with mu held after the delay, unless the simulation has ended.
func (w *wire) after(d time.Duration, f func()) {
	time.AfterFunc(d, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		if !w.over {
			f()
		}
	})
}

// fromMaster puts a request on the wire.
func (w *wire) fromMaster(request []byte) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.requests++; !modbus.IsRead(request) {
		w.writes[string(request)] = append(w.writes[string(request)], time.Now())
	}
	w.drive(request, w.plan.Echoes, w.serve)
}

// drive transmits a frame and calls arrived unless it collides. The caller must hold mu.
func (w *wire) drive(frame []byte, isHeard bool, arrived func([]byte)) {
	overlaps, number := w.overlaps, len(w.frames)
	w.frames = append(w.frames, try{request: frame, at: time.Now()})
	if w.driving++; w.driving > 1 {
		w.overlaps++
	}

	var send func(rest []byte)
	send = func(rest []byte) {
		piece := bytes.Clone(rest[:min(len(rest), w.plan.Baud*16/10_000)]) // a USB adapter delivers bytes every 16 ms
		w.after(w.time(len(piece)), func() {
			if w.overlaps != overlaps {
				piece[w.random.IntN(len(piece))] ^= byte(1 + w.random.IntN(255))
			}
			if isHeard {
				w.master(piece)
			}
			if len(piece) < len(rest) {
				send(rest[len(piece):])
				return
			}
			if w.driving, w.quiet = w.driving-1, time.Now(); w.overlaps == overlaps {
				w.frames[number].answer = frame
				arrived(frame)
			}
		})
	}
	send(frame)
}

// serve delivers a request to the units. The caller must hold mu.
func (w *wire) serve(request []byte) {
	for i := range w.units {
		u, address, now := &w.units[i], byte(i+1), time.Now()
		age, think := now.Sub(w.began), u.Think+time.Duration(w.random.Int64N(int64(u.Think/4)))
		switch {
		case w.plan.addressOf(request) != address && (request[0] != 0 || !u.AtZero || request[1] != 3):
			continue
		case u.Kind == dead, u.Kind == sleeping && age > 5*time.Second && age < faultsEnd, u.Kind == lossy && w.random.IntN(15) == 0:
			if u.Kind == sleeping && u.fellSilent.IsZero() {
				u.fellSilent = now
			}
			continue
		case u.Kind == hiccups && w.random.IntN(15) == 0:
			think = time.Duration(500+w.random.IntN(2200)) * ms
		}

		if now.Before(u.free) {
			if think += u.free.Sub(now); !u.Queues || think > 2800*ms { // the guarantees only cover delays of up to three timeouts
				continue
			}
		}

		answer := u.answerOf(address, request)
		if w.plan.AddsZero {
			answer = append(answer, 0)
		}
		u.free, w.done[string(request)] = now.Add(think+w.time(len(answer))), true
		w.after(think, func() { w.drive(answer, true, func([]byte) {}) })
	}
}

// meetsFirstSilence reports whether a write's deadline fell during the first timeout of a previously healthy unit.
// The manual allows such a write to expire.
func (w *wire) meetsFirstSilence(t try) bool {
	due := t.at.Add(consumer.TypicalTimeout)
	return slices.ContainsFunc(w.units, func(u simUnit) bool {
		return due.After(u.fellSilent) && due.Before(u.fellSilent.Add(modbus.Config{}.ResponseTimeout()+100*ms))
	})
}

// otherMaster simulates a second master that occasionally reads while the bus is idle. The caller must hold mu.
func (w *wire) otherMaster() {
	if w.driving > 0 || time.Since(w.quiet) < 5*ms {
		w.after(3*ms, w.otherMaster)
		return
	}
	unit := 1 + w.random.IntN(2)
	w.drive(readOf(byte(unit), byte(240+w.random.IntN(8)), 1), true, w.serve)
	if time.Since(w.began) < faultsEnd { // leave time for the response before the next read
		w.after(2*w.units[unit-1].Think+time.Duration(200_000+w.random.IntN(900_000))*time.Microsecond, w.otherMaster)
	}
}

// push occasionally sends an unsolicited vendor-specific frame while the bus is idle. The caller must hold mu.
func (w *wire) push() {
	if w.driving > 0 || time.Since(w.quiet) < 5*ms {
		w.after(3*ms, w.push)
		return
	}
	w.drive(modbus.Seal([]byte{1, 0x41, 3, byte(len(w.frames)), 0x77, 0x55}), true, func([]byte) {})
	w.after(time.Duration(1_000_000+w.random.IntN(2_000_000))*time.Microsecond, w.push)
}

// begin records the start time and starts any background traffic.
func (w *wire) begin() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.began = time.Now(); w.plan.OtherMaster {
		w.after(500*ms, w.otherMaster)
	}
	if w.plan.Pushes {
		w.after(700*ms, w.push)
	}
}

func (w *wire) end() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.over = true
}
