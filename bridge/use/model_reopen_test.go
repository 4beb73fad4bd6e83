package use_test

import (
	"bytes"
	"errors"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
)

// reopener is a script that opens its port for each request.
type reopener struct {
	*model
	dice
	timeout, rest time.Duration
	polls         []onePoll
}

// onePoll is what one run of a reopener has seen.
type onePoll struct {
	request    []byte
	took       time.Duration // from the open to the end of the response; 0 if there was none
	closing    time.Duration
	isReported bool // its host has counted a gap, or has hung it up
}

// poll opens the port, sends a request, calls meanwhile, waits for the response, closes the port, and rests.
func (r *reopener) poll(meanwhile func()) onePoll {
	p := onePoll{request: r.request(oneOf(r.dice, reads, writes), len(r.polls)+1)}
	began, gaps := time.Now(), r.gaps()
	r.change(func() { r.data = nil })
	r.startUse(nil, 0)
	r.write(p.request)
	meanwhile()

	want := r.expected(p.request)
	switch got := (&program{input: r.input}).read(len(want), r.timeout); {
	case bytes.Equal(got, want):
		p.took = time.Since(began)
	case !bytes.HasPrefix(want, got) && len(got) == len(want):
		r.T.Errorf("%v: the program read %q for %q, want %q", time.Now().Format("04:05.000"), got, p.request, want)
	}

	closedAt, next := time.Now(), make(chan struct{})
	time.AfterFunc(r.rest, func() { close(next) })
	hangUp := r.close(next)
	p.closing = time.Since(closedAt)
	p.isReported = r.gaps() > gaps || !errors.Is(hangUp, use.ErrLocalClosed)
	<-next

	r.polls = append(r.polls, p)
	return p
}

// close ends the program's use, and returns why it has ended. next is closed when the next program opens the port.
func (m *model) close(next <-chan struct{}) error {
	m.use.Finish(30*time.Second, next)

	m.agent.Lock()
	defer m.agent.Unlock()
	m.totals.Add(m.use.View().Totals)
	ended := m.hangUp
	m.use, m.hangUp = nil, nil
	return ended
}

// crashConsumer ends the program's agent without telling the owner. The next agent knows only the session's ID.
func (m *model) crashConsumer(d time.Duration) {
	m.stop(use.ErrShutdown)
	m.use.Wait()
	id := m.use.Save().Session
	time.Sleep(d)

	m.totals.Gaps++ // the attachment counts this gap, because only the program's port has survived
	m.memory = use.NewMemory(session.TakeNormal)
	m.memory.Right.Inherit(id)
	m.startUse(nil, 0)
}

// stopOwnerUnheard is a clean restart whose CLOSE frames do not arrive, as for an OPEN that meets a closed socket.
func (m *model) stopOwnerUnheard(d time.Duration) {
	m.Set(func() { m.Down = true })
	m.Cut()
	m.restartOwner(d)
	m.Set(func() { m.Down = false })
}

func onReopener(t *testing.T, d dice, e equipment, kind string, test func(t *testing.T, r *reopener)) {
	onModel(t, e, profile.Rule{}, kind, func(t *testing.T, m *model) {
		_ = m.close(nil)
		m.measured = e.RoundTrip
		test(t, &reopener{model: m, dice: d, timeout: e.longest() + e.RoundTrip + e.Wander + time.Second, rest: oneOf(d, 0, 20*ms, 2*time.Second)})
	})
}

// Without a fault, open, poll and close take as long as a poll on an open port, and nothing is reported.
func TestModelReopenerTakesOneRoundTrip(t *testing.T) {
	forEachModel(t, 40, func(t *testing.T, d dice, kind string) {
		e := randomEquipment(d)
		e.IsOld = d.oneIn(4)
		onReopener(t, d, e, kind, func(t *testing.T, r *reopener) {
			limit := e.longest()
			if e.IsOld {
				limit = r.timeout
			}
			for range 12 {
				p := r.poll(func() {})
				if p.took == 0 || p.took > limit || p.closing > 50*ms || p.isReported {
					t.Fatalf("poll %d: %+v; want a response within %v, a quick close, and no report", len(r.polls), p, limit)
				}
			}
		})
	})
}

// A close waits neither for the control with which a slow poll has asked to linger, nor for a response that has arrived.
func TestCloseAfterAResponseIsQuick(t *testing.T) {
	for _, e := range []equipment{
		{Think: time.Second, Ending: "line", RoundTrip: 600 * ms},
		{Think: 20 * ms, Ending: "return", RoundTrip: 600 * ms, IsOld: true},
	} {
		onReopener(t, newDice(1), e, "pty", func(t *testing.T, r *reopener) {
			for range 6 {
				if p := r.poll(func() {}); p.took == 0 || p.closing > 50*ms {
					t.Errorf("%q took %v, and its close %v; want a response, and no wait", p.request, p.took, p.closing)
				}
			}
		})
	}
}

// An outage delays a request until the program has timed out. The late response has a pause in it.
func TestOldOwnerLeavesNoHalfResponseToTheNextProgram(t *testing.T) {
	e := equipment{Think: 100 * ms, Pause: 400 * ms, Ending: "line", RoundTrip: 30 * ms, IsOld: true}
	onReopener(t, newDice(1), e, "tcp", func(t *testing.T, r *reopener) {
		r.rest = 0
		r.poll(func() {})
		r.stall(r.timeout)
		r.poll(func() {})
		if p := r.poll(func() {}); p.took == 0 {
			t.Errorf("the next program did not get the response to %q", p.request)
		}
	})
}

// An outage delays the very first request, to an instrument that needs most of the program's timeout.
func TestFirstResponseOfASlowDeviceReachesNoOtherProgram(t *testing.T) {
	for _, kind := range []string{"pty", "tcp"} {
		e := equipment{Think: 3500 * ms, Ending: "line", RoundTrip: 600 * ms}
		onReopener(t, newDice(1), e, kind, func(t *testing.T, r *reopener) {
			r.rest = 0
			r.stall(4 * time.Second)
			for range 8 {
				r.poll(func() {})
			}
			if last := r.polls[7]; last.took == 0 {
				t.Errorf("%q has no response long after the outage", last.request)
			}
		})
	}
}

// reopenFault happens around a program's open.
type reopenFault struct {
	name        string
	play        func(m *model, d time.Duration)
	isConsumers bool // it ends the program's agent
	mayLose     bool // it can destroy a command although the program waits
}

var reopenFaults = []reopenFault{
	{name: "stall", play: (*model).stallLink},
	{name: "cut", play: (*model).cutLink},
	{name: "silent cut", play: (*model).cutSilently},
	{name: "restart of the owner", play: (*model).restartOwner},
	{name: "unheard restart of the owner", play: (*model).stopOwnerUnheard},
	{name: "crash of the owner", play: (*model).crashOwner, mayLose: true},
	{name: "restart of the consumer", play: (*model).restartConsumer, isConsumers: true},
	{name: "crash of the consumer", play: (*model).crashConsumer, isConsumers: true, mayLose: true},
}

// Each command arrives at most once, and is otherwise reported. Only a crash may cost the command of a program that
// waits. No program reads a wrong value, and all get their responses again afterwards.
func TestModelReopenersLoseNothingInSilence(t *testing.T) {
	forEachModel(t, 160, func(t *testing.T, d dice, kind string) {
		e := randomEquipment(d)
		e.IsOld = d.oneIn(8)
		isPatient := d.oneIn(2)
		onReopener(t, d, e, kind, func(t *testing.T, r *reopener) {
			if isPatient {
				r.timeout = 20 * time.Second
			}
			for i := 0; i < 4 && !t.Failed(); i++ {
				r.meet(oneOf(d, reopenFaults...), d.between(200*ms, oneOf(d, 2*time.Second, 8*time.Second)), isPatient)
			}
		})
	})
}

// meet polls through one fault, which begins within a round trip or two of an open, and checks the outcome.
func (r *reopener) meet(f reopenFault, length time.Duration, isPatient bool) {
	t, first := r.T, len(r.polls)
	ended := make(chan struct{})
	play := func() {
		defer close(ended)
		t.Logf("%v: %s of %v", time.Now().Format("04:05.000"), f.name, length)
		f.play(r.model, length)
	}

	trip := r.RoundTrip + r.Wander
	start := r.between(0, 3*trip) + time.Microsecond // so that no frame arrives at the same instant
	if f.isConsumers {
		r.poll(func() {
			time.Sleep(start / 2)
			play()
		})
	} else {
		time.AfterFunc(start, play)
		time.Sleep(trip)
	}
	for end := time.Now().Add(start + length + 5*time.Second); time.Now().Before(end) && len(r.polls) < first+20; {
		r.poll(func() {})
	}
	<-ended
	time.Sleep(10 * time.Second)

	if last := r.poll(func() {}); last.took == 0 {
		t.Errorf("%s: %q has no response long after the fault", f.name, last.request)
	}
	mustArrive := isPatient && !f.mayLose && !r.IsOld
	for _, p := range r.polls[first:] {
		switch n := r.timesHeard(p.request); {
		case n > 1:
			t.Errorf("%s: the device got %q %d times, want once", f.name, p.request, n)
		case n == 0 && (mustArrive || !p.isReported):
			t.Errorf("%s: the device never got %q; reported: %t", f.name, p.request, p.isReported)
		}
	}
}
