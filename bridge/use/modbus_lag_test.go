package use_test

import (
	"bytes"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/internal/incident"
	"github.com/serialspan/serialspan/bridge/internal/modbus"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
)

// deadRegister is the address for which the unit of a poller never responds.
const deadRegister = 0xdead

// distant is a connection whose writes arrive after a delay.
type distant struct {
	net.Conn
	delay time.Duration
	last  chan struct{} // closed when the latest write has arrived
}

func (d *distant) Write(p []byte) (int, error) {
	data, previous, done := slices.Clone(p), d.last, make(chan struct{})
	d.last = done
	time.AfterFunc(d.delay, func() {
		defer close(done)
		if previous != nil {
			<-previous
		}
		_, _ = d.Conn.Write(data)
	})
	return len(p), nil
}

// habits describe how a Modbus program polls.
type habits struct {
	timeout, pause time.Duration
	flushes        bool // the program flushes its input before each request
}

// poller is a Go program that reads a new register with each request, so it can tell a wrong value.
type poller struct {
	habits
	w       *busFixture
	port    *client.Port
	address uint16
	reports []use.Incident // only those about problems
}

func newPoller(w *busFixture, h habits, o client.PortOptions) *poller {
	w.Set(func() {
		w.Serve = func(conn net.Conn) {
			_ = w.Publisher.Serve(w.OwnerCtx, stalling{&distant{Conn: conn, delay: 40 * time.Millisecond}, w}, identity.NodeID{1})
		}
	})
	w.Running.Go(func() {
		for {
			frame, err := bridgetest.ReadExactly(w.port.ToDevice, 8)
			if err != nil {
				return
			}
			if address := uint16(frame[2])<<8 | uint16(frame[3]); address != deadRegister {
				time.Sleep(10 * time.Millisecond)
				_, _ = w.port.FromDevice.Write(value(address))
			}
		}
	})

	p := &poller{habits: h, w: w}
	config := w.Uses(1, time.Minute)
	config.Report = func(i use.Incident) {
		if incident.ProblemOf(i) != "" {
			w.Set(func() { p.reports = append(p.reports, i) })
		}
	}

	var err error
	if p.port, err = client.New(client.Config{Sessions: &config}).OpenPort(w.T.Context(), busName, o); err != nil {
		w.T.Fatal(err)
	}
	_ = p.port.SetReadTimeout(h.timeout)
	return p
}

// read requests one register, and reports whether the program got the value of another.
func (p *poller) read(address uint16) (isWrong bool) {
	if p.flushes {
		_ = p.port.ResetInputBuffer()
	}
	_, _ = p.port.Write(request(3, address))
	got := make([]byte, len(value(0)))
	n, _ := p.port.Read(got)
	time.Sleep(p.pause)
	return modbus.IsFrame(got[:n]) && !bytes.Equal(got, value(address))
}

// poll reads count registers, and reports whether the last value was wrong.
func (p *poller) poll(count int) (isWrong bool) {
	for range count {
		p.address++
		isWrong = p.read(p.address)
	}
	return isWrong
}

// problem returns the code and text of the problem that the agent would show.
func (p *poller) problem() (code problem.Code, text string) {
	p.w.Set(func() {
		if n := len(p.reports); n > 0 && p.reports[n-1].Wrong {
			code, text = incident.ProblemOf(p.reports[n-1]), p.reports[n-1].Text
		}
	})
	return code, text
}

func (p *poller) close() {
	_ = p.port.Close()
	time.Sleep(time.Second) // for the delayed writes
}

func plainRule(maxStale time.Duration) profile.Rule {
	return profile.Rule{Match: busRule().Match, Hold: time.Minute, MaxStale: maxStale}
}

// libmodbus has the habits of that library in a program that polls ten times a second.
var libmodbus = habits{timeout: 500 * time.Millisecond, pause: 100 * time.Millisecond}

// After an outage, the problem is reported exactly if the program keeps reading wrong values.
func TestOutOfStepAfterAnOutage(t *testing.T) {
	for name, test := range map[string]struct {
		habits
		outage  time.Duration
		isWrong bool
	}{
		"several timeouts":              {libmodbus, 3 * time.Second, true},
		"one timeout":                   {libmodbus, 700 * time.Millisecond, true},
		"no timeout":                    {libmodbus, 400 * time.Millisecond, false},
		"no pauses":                     {habits{timeout: 500 * time.Millisecond}, 700 * time.Millisecond, true},
		"a long pause after a timeout":  {habits{timeout: 500 * time.Millisecond, pause: 10 * time.Second}, 1500 * time.Millisecond, true},
		"a flush before each request":   {habits{timeout: 500 * time.Millisecond, pause: 100 * time.Millisecond, flushes: true}, 3 * time.Second, false},
		"a long timeout":                {habits{timeout: 10 * time.Second, pause: time.Second}, 1500 * time.Millisecond, false},
		"a long timeout without pauses": {habits{timeout: 10 * time.Second}, 1500 * time.Millisecond, false},
	} {
		t.Run(name, func(t *testing.T) {
			onBus(t, plainRule(0), func(t *testing.T, w *busFixture) {
				p := newPoller(w, test.habits, client.PortOptions{})
				defer p.close()
				p.poll(5)
				w.stall(test.outage)
				p.poll(20)

				for range 10 {
					isWrong := p.poll(1)
					code, text := p.problem()
					if isWrong != test.isWrong || (code == problem.ModbusOutOfStep) != test.isWrong {
						t.Fatalf("a wrong value: %v, with the problem %q; want both: %v", isWrong, code, test.isWrong)
					}
					hasAdvice := strings.Contains(text, "--protocol modbus") && strings.Contains(text, "restart the program")
					if isWrong && !hasAdvice {
						t.Fatalf("the problem is %q, want advice to set the protocol and restart the program", text)
					}
				}
			})
		})
	}
}

func TestOutOfStepEnds(t *testing.T) {
	for name, end := range map[string]func(p *poller){
		"the program closes its port": func(p *poller) { _ = p.port.Close() },
		"the program flushes":         func(p *poller) { _ = p.port.ResetInputBuffer() },
		"the program empties its input": func(p *poller) {
			_, _ = p.port.Read(make([]byte, 256))
			p.poll(1)
		},
		"a response is missing": func(p *poller) {
			p.read(deadRegister)
			p.poll(3)
		},
	} {
		t.Run(name, func(t *testing.T) {
			onBus(t, plainRule(time.Second), func(t *testing.T, w *busFixture) {
				p := newPoller(w, libmodbus, client.PortOptions{})
				defer p.close()
				p.poll(5)
				w.stall(700 * time.Millisecond)
				p.poll(10)

				time.Sleep(time.Minute)
				var reports int
				w.Set(func() { reports = len(p.reports) })
				if code, _ := p.problem(); code != problem.ModbusOutOfStep || reports < 4 {
					t.Fatalf("the problem is %q after %d reports, want %s repeated every 15 s", code, reports, problem.ModbusOutOfStep)
				}

				end(p)
				if code, _ := p.problem(); code != "" {
					t.Errorf("the problem is still %q, want none", code)
				}
			})
		})
	}
}

// Timeouts alone leave no response behind.
func TestDeadUnitIsNotOutOfStep(t *testing.T) {
	for _, h := range []habits{libmodbus, {timeout: time.Second}, {timeout: time.Second, flushes: true}} {
		onBus(t, plainRule(0), func(t *testing.T, w *busFixture) {
			p := newPoller(w, h, client.PortOptions{})
			for range 10 {
				p.poll(3)
				p.read(deadRegister)
			}

			p.close()
			if len(p.reports) > 0 {
				t.Errorf("%+v: got the reports %+v, want none", h, p.reports)
			}
		})
	}
}

// The exemption of the note also applies to the problem.
func TestOutOfStepExemption(t *testing.T) {
	for maxStale, want := range map[time.Duration]problem.Code{499 * time.Millisecond: "", 500 * time.Millisecond: problem.ModbusOutOfStep} {
		onBus(t, plainRule(maxStale), func(t *testing.T, w *busFixture) {
			u, record := w.start(use.Options{})
			for address := range uint16(3) {
				_ = u.Send(request(3, address))
				time.Sleep(time.Second)
			}
			w.says(slices.Concat(value(0), value(1), value(2)))

			time.Sleep(time.Second)
			if got := record.Problem().Code; got != want {
				t.Errorf("with max_stale %v, the problem is %q, want %q", maxStale, got, want)
			}
		})
	}
}

// With the protocol, no timeout would help against an outage. A unit that is too slow is still reported afterwards.
func TestOutageIsNoReasonToRaiseTheTimeout(t *testing.T) {
	const within = 400 * time.Millisecond
	for name, delay := range map[string]func(w *busFixture, u *use.Use){
		"the request is held up": func(w *busFixture, u *use.Use) {
			w.stall(within - 10*time.Millisecond)
			_ = u.Send(request(3, 1))
			time.Sleep(within + 50*time.Millisecond)
			w.says(value(1))
		},
		"the response is held up": func(w *busFixture, u *use.Use) {
			_ = u.Send(request(3, 1))
			time.Sleep(250 * time.Millisecond) // the owner has acknowledged the request
			w.stall(3 * time.Second)
			w.says(value(1))
		},
		"the stream breaks": func(w *busFixture, u *use.Use) {
			w.Set(func() { w.Down = true })
			w.Cut()
			for range 60 {
				_ = u.Send(request(3, 1))
				time.Sleep(500 * time.Millisecond)
			}
			w.Set(func() { w.Down = false })
		},
	} {
		t.Run(name, func(t *testing.T) {
			onBus(t, busRule(), func(t *testing.T, w *busFixture) {
				u, record := w.start(use.Options{AnswerWithin: within})
				w.swallow()
				delay(w, u)
				time.Sleep(10 * time.Second)
				if got := record.Problem(); !got.IsZero() || record.Counts().Answered > 0 {
					t.Errorf("the problem is %q with %+v, want none and no response", got, record.Counts())
				}

				_ = u.Send(request(3, 2))
				time.Sleep(within + 50*time.Millisecond)
				w.says(value(2))
				if got := record.Problem().Code; got != problem.ModbusAnswerLate {
					t.Errorf("after a slow response, the problem is %q, want %s", got, problem.ModbusAnswerLate)
				}
			})
		})
	}
}
