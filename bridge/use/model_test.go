package use_test

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/tests/seeds"
)

// The model tests play random programs, devices, links and faults in virtual time, with default settings.

func forEachModel(t *testing.T, n int, play func(t *testing.T, d dice, kind string)) {
	for seed := range seeds.Few(t, n) {
		for _, kind := range []string{"pty", "tcp"} {
			play(t, newDice(seed), kind)
		}
	}
}

// Without a stall, the program gets exactly what a plain delay would give it, whatever its pace. Its output is never paused.
func TestModelHealthyLinkIsAPlainDelay(t *testing.T) {
	forEachModel(t, 80, func(t *testing.T, d dice, kind string) {
		e := randomEquipment(d)
		e.RoundTrip = oneOf(d, e.RoundTrip, 1500*ms)
		e.IsOld = d.oneIn(4)
		interval := e.Think + e.Pause + d.between(10*ms, oneOf(d, 100*ms, time.Second, 3*time.Second))
		irregularity, ignoredEvery := oneOf(d, ms, 2*time.Second), oneOf(d, 99, 2, 5)

		onModel(t, e, profile.Rule{}, kind, func(t *testing.T, m *model) {
			var wrote, read []event
			listen := func(d time.Duration) {
				m.await(time.Now().Add(d), func() bool {
					read = append(read, event{time.Now(), m.data})
					m.data = nil
					if m.isPaused {
						t.Error("the program's output was paused")
					}
					return false
				})
			}
			for n := 1; n <= 30; n++ {
				q := e.request(oneOf(d, reads, reads, writes), n)
				if n%ignoredEvery == 0 {
					q = e.request(isIgnored, n)
				}
				wrote = append(wrote, event{time.Now(), q})
				m.write(q)
				listen(interval + d.between(0, irregularity))
			}
			listen(time.Minute)

			if gaps, err := m.gaps(), m.hungUp(); gaps > 0 || err != nil {
				t.Errorf("%d gaps and the hang-up %v, want neither", gaps, err)
			}
			m.mu.Lock()
			defer m.mu.Unlock()
			e.wantDelayed(t, "requests", wrote, m.heard)
			e.wantDelayed(t, "responses", m.said, read)
		})
	})
}

// wantDelayed fails unless each byte has arrived after half a round trip.
func (e equipment) wantDelayed(t *testing.T, what string, sent, arrived []event) {
	t.Helper()
	flatten := func(events []event) (data []byte, times []time.Time) {
		for _, each := range events {
			data = append(data, each.data...)
			times = append(times, slices.Repeat([]time.Time{each.at}, len(each.data))...)
		}
		return data, times
	}

	want, sentAt := flatten(sent)
	got, arrivedAt := flatten(arrived)
	if !bytes.Equal(got, want) {
		t.Errorf("%s: %q arrived, want %q", what, got, want)
		return
	}
	for i := range got {
		if took := arrivedAt[i].Sub(sentAt[i]); took > (e.RoundTrip+e.Wander)/2+ms {
			t.Errorf("%s: byte %d took %v, want half a round trip", what, i, took)
			return
		}
	}
}

// modelPoller asks and waits, and flushes its input only if flushes is set.
type modelPoller struct {
	*model
	timeout, rest            time.Duration
	writeEvery, ignoredEvery int
	flushes                  bool

	asked    [][]byte
	timeouts int
	isInStep bool // its latest poll has succeeded
}

func (p *modelPoller) poll() {
	n := len(p.asked) + 1
	kind := reads
	switch {
	case n%p.ignoredEvery == 0:
		kind = isIgnored
	case n%p.writeEvery == 0:
		kind = writes
	}

	q := p.request(kind, n)
	p.asked = append(p.asked, q)
	if p.flushes {
		p.flush()
	}
	p.write(q)

	want := p.expected(q)
	size := len(want)
	if kind == isIgnored {
		size = len(p.expected(p.request(reads, n)))
	}
	switch got := (&program{input: p.input}).read(size, p.timeout); {
	case kind == isIgnored && bytes.HasPrefix(want, got):
	case bytes.Equal(got, want):
		p.isInStep = true
	case len(got) < size:
		p.timeouts++
		p.isInStep = false
	default:
		p.T.Errorf("%v: the program read %q for %q, want %q; timeout %v, rest %v", time.Now().Format("04:05.000"), got, q, want, p.timeout, p.rest)
	}
	time.Sleep(p.rest)
}

func (p *modelPoller) flush() {
	p.change(func() { p.data = nil })
	p.agent.Lock()
	u := p.use
	p.agent.Unlock()
	if u != nil && p.kind == "pty" {
		u.Purge(use.PurgeHeld)
	}
}

func (p *modelPoller) pollFor(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end) && p.hungUp() == nil && !p.T.Failed(); {
		p.poll()
	}
}

type fault struct {
	name string
	play func(m *model, d time.Duration)
	// losesData says that the fault itself can destroy a part of a response, or a command.
	losesData bool
}

var modelFaults = []fault{
	{"stall", (*model).stallLink, false},
	{"cut", (*model).cutLink, false},
	{"restart of the consumer", (*model).restartConsumer, false},
	{"restart of the owner", (*model).restartOwner, true},
	{"crash of the owner", (*model).crashOwner, true},
	{"replug", (*model).replugAdapter, true},
}

// Pollers meet faults within the hold time. None may read a wrong value, or lose anything in silence. The device must get
// each request at most once, as a frame of its own, and never while it responds.
func TestModelPollersStayInStep(t *testing.T) {
	forEachModel(t, 120, func(t *testing.T, d dice, kind string) {
		e := randomEquipment(d)
		e.IsOld = d.oneIn(4)
		p := &modelPoller{
			timeout: max(oneOf(d, time.Second, 1500*ms, 3*time.Second), e.longest()*5/4+800*ms), rest: oneOf(d, 0, 100*ms, time.Second, 2*time.Second),
			writeEvery: oneOf(d, 9999, 3, 1), ignoredEvery: oneOf(d, 9999, 4), flushes: d.oneIn(5),
		}

		onModel(t, e, profile.Rule{}, kind, func(t *testing.T, m *model) {
			p.model = m
			p.pollFor(6*time.Second + 4*p.timeout)
			for i := 0; i < 3 && m.hungUp() == nil && !t.Failed(); i++ {
				p.meet(oneOf(d, modelFaults...), d.between(0, 3*time.Second), d.between(200*ms, oneOf(d, 2*time.Second, 10*time.Second)))
			}

			m.mu.Lock()
			defer m.mu.Unlock()
			if m.overlaps > 0 && !e.IsOld { // an old owner cannot space the writes that have piled up
				t.Errorf("%d requests have met a response, want none", m.overlaps)
			}
		})
	})
}

// meet polls through one fault, which begins after start, and checks the outcome.
func (p *modelPoller) meet(f fault, start, length time.Duration) {
	t := p.T
	first, gaps, timeouts := len(p.asked), p.gaps(), p.timeouts
	ended := make(chan struct{})
	time.AfterFunc(start, func() {
		defer close(ended)
		t.Logf("%v: %s of %v", time.Now().Format("04:05.000"), f.name, length)
		f.play(p.model, length)
	})
	p.pollFor(start + length + 20*time.Second + 12*p.timeout)
	<-ended
	if t.Failed() {
		return
	}

	isHungUp := p.hungUp() != nil
	isTold := isHungUp || p.gaps() > gaps
	for i, q := range p.asked[first:] {
		isCommand := (first+i+1)%p.writeEvery == 0 && (first+i+1)%p.ignoredEvery != 0
		switch n := p.timesHeard(q); {
		case n > 1:
			t.Errorf("the device got %q %d times, want once", q, n)
		case n == 0 && p.IsOld && p.IsModbus:
		case n == 0 && (!isTold || (isCommand && !isHungUp)):
			t.Errorf("the device never got %q; a gap: %t, hung up: %t", q, isTold, isHungUp)
		}
	}

	switch {
	case isHungUp && !f.losesData:
		t.Errorf("the program was hung up: %v", p.hungUp())
	case isHungUp:
	case !p.isInStep:
		t.Error("the program still times out long after the fault")
	case p.timeouts > timeouts && !isTold && !p.flushes:
		t.Errorf("the program has missed %d responses without a gap", p.timeouts-timeouts)
	}
}

// A script without a timeout gets each response, also after an outage beyond the hold time. No query is sent twice.
func TestModelPatientScriptGoesOn(t *testing.T) {
	for seed := range seeds.Few(t, 60) {
		d := newDice(seed)
		e := randomEquipment(d)
		p := &modelPoller{timeout: 10 * time.Minute, rest: oneOf(d, 0, 2*time.Second), writeEvery: 9999, ignoredEvery: 9999}
		start, length := d.between(0, 3*time.Second), d.between(time.Second, oneOf(d, 12*time.Second, 4*time.Minute))
		f := modelFaults[d.IntN(2)]
		if length < 12*time.Second && d.oneIn(2) {
			f = modelFaults[2]
		}

		onModel(t, e, profile.Rule{}, "pty", func(t *testing.T, m *model) {
			p.model = m
			p.pollFor(5*time.Second + 2*e.longest())
			m.Running.Go(func() {
				time.Sleep(start)
				f.play(m, length)
			})
			p.pollFor(start + length + 20*time.Second)

			if p.timeouts > 0 || m.hungUp() != nil {
				t.Errorf("%s of %v: %d responses are missing, and the hang-up is %v; want none", f.name, length, p.timeouts, m.hungUp())
			}
			for _, q := range p.asked {
				if n := m.timesHeard(q); n != 1 {
					t.Errorf("%s of %v: the device got %q %d times, want once", f.name, length, q, n)
				}
			}
		})
	}
}
