package agent_test

import (
	"io"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh/meshtest"
)

// eventPair is a host with a stick, and a host that has known it for two minutes.
type eventPair struct {
	t          *testing.T
	stick      *stick
	shed, desk *node
	cut, heal  func()
}

func newEventPair(t *testing.T) eventPair {
	f, s := newClusterFixture(t, meshtest.Link{Delay: time.Millisecond}), newStick()
	s.plug("shed")
	shed := f.start(s.node("shed", nil))
	desk := f.start(&node{name: "desk", join: []string{shed.addr.String()}})
	time.Sleep(2 * time.Minute)
	one, other := []*meshtest.Node{{Addr: shed.addr}}, []*meshtest.Node{{Addr: desk.addr}}
	return eventPair{t, s, shed, desk, func() { f.net.Cut(one, other) }, func() { f.net.Heal(one, other) }}
}

// openStick opens the stick at the desk, and discards its output.
func (p eventPair) openStick() io.WriteCloser {
	uses := p.desk.ProgramUses(1000, "stick")
	port, err := client.New(client.Config{Sessions: &uses}).OpenPort(p.t.Context(), "stick", client.PortOptions{})
	if err != nil {
		p.t.Fatal(err)
	}
	go func() { _, _ = io.Copy(io.Discard, port) }()
	return port
}

// only returns the one event of a kind.
func (p eventPair) only(events []client.Event, kind client.EventKind) client.Event {
	p.t.Helper()
	found := slices.DeleteFunc(slices.Clone(events), func(e client.Event) bool { return e.Kind != kind })
	if len(found) != 1 {
		p.t.Fatalf("the events are %+v, want one of the kind %s", events, kind)
	}
	return found[0]
}

// wantTime checks that the period of an event includes the time at which it happened, and is no longer than most.
func (p eventPair) wantTime(e client.Event, happened time.Time, most time.Duration) {
	p.t.Helper()
	const slack = 2 * time.Second
	age, ago, within := time.Since(happened), time.Duration(e.Ago), time.Duration(e.Within)
	if age < ago || age > ago+within+slack || within > most || e.Lasted != 0 {
		p.t.Errorf("got %+v, want a period of at most %v that includes the age %v, and no duration", e, most, age)
	}
}

// A host that learns of an unplug only after an outage does not give that moment as the time of the unplug.
func TestTimeOfUnplugDuringOutage(t *testing.T) {
	for _, length := range []time.Duration{18 * time.Second, 3 * time.Minute} {
		t.Run(length.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := newEventPair(t)
				p.cut()
				time.Sleep(3 * time.Second)
				p.stick.plug("")
				unplugged := time.Now()
				time.Sleep(length - 3*time.Second)
				p.heal()
				time.Sleep(30 * time.Second)
				p.wantTime(p.only(p.desk.Events(0), client.EventUnplugged), unplugged, length+30*time.Second)

				report, err := p.desk.Timeline(t.Context(), "stick")
				if err != nil {
					t.Fatal(err)
				}
				p.wantTime(p.only(report.Events, client.EventUnplugged), unplugged, 0) // the owner's record

				known := p.desk.Events(0)
				p.stick.plug("shed")
				plugged := time.Now()
				time.Sleep(5 * time.Second)
				p.wantTime(p.only(p.desk.Events(known[len(known)-1].Number), client.EventBack), plugged, 0)
			})
		})
	}
}

func TestTimeOfUnplugWithoutOutage(t *testing.T) {
	for name, before := range map[string]func(eventPair){
		"an idle cluster": func(eventPair) { time.Sleep(20 * time.Minute) },
		"long after an outage": func(p eventPair) {
			p.cut()
			time.Sleep(time.Minute)
			p.heal()
			time.Sleep(2 * time.Minute)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := newEventPair(t)
				before(p)
				p.stick.plug("")
				unplugged := time.Now()
				time.Sleep(5 * time.Second)
				p.wantTime(p.only(p.desk.Events(0), client.EventUnplugged), unplugged, 0)
			})
		})
	}
}

func TestTimeOfLostHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newEventPair(t)
		p.shed.crash()
		crashed := time.Now()
		time.Sleep(2 * time.Minute)
		p.wantTime(p.only(p.desk.Events(0), client.EventLost), crashed, time.Minute)
	})
}

// An idle session notices an outage late, so its event says that the outage may have been longer.
func TestLengthOfIdleOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newEventPair(t)
		defer p.openStick().Close()

		const length = 15 * time.Second
		time.Sleep(3 * time.Second)
		p.cut()
		time.Sleep(length)
		p.heal()
		time.Sleep(5 * time.Second)
		e := p.only(p.desk.Events(0), client.EventOutage)
		if least := time.Duration(e.Lasted); least > length || least+10*time.Second < length || !strings.Contains(e.Text, " s or more, ") {
			t.Errorf("got %q, want a lower bound within 10 s of %v", e.Text, length)
		}
	})
}

// The outages of a flapping link are one event, however long the session was idle before each.
func TestIdleOutagesAreMerged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newEventPair(t)
		port := p.openStick()
		defer port.Close()
		write := func() {
			if _, err := port.Write([]byte("x")); err != nil {
				t.Fatal(err)
			}
		}

		for _, idle := range []time.Duration{4 * time.Second, 6 * time.Second, 8 * time.Second} {
			write()
			time.Sleep(idle)
			p.cut()
			write()
			time.Sleep(8 * time.Second)
			p.heal()
			time.Sleep(15 * time.Second)
		}
		if e := p.only(p.desk.Events(0), client.EventOutage); e.Times != 3 {
			t.Errorf("got %+v, want three outages", e)
		}
	})
}
