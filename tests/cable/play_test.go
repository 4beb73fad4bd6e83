package cable

import (
	"bufio"
	"fmt"
	"net"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/tests/internal/cable"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

// cableFixture connects the test program to a UART.
type cableFixture interface {
	// start starts the program and connects to it. wait returns when it has ended.
	start() (conn net.Conn, wait func() error)
	// disturb performs a step that happens outside the program, such as a replug or an outage.
	disturb(s cable.Step, p *cablePlayer)
	// far returns what the UART has seen, and its state.
	far() (seen cable.Trace, inForce line.Settings, isBreaking bool)
	// checkIdle returns an error while the agents are still busy with the last open or close.
	checkIdle(m *cable.Model) error
}

// cablePlayer runs one history against both a fixture and the model, one burst of steps at a time.
type cablePlayer struct {
	t       *testing.T
	fixture cableFixture
	model   *cable.Model
	played  cable.History
	conn    net.Conn // to the program; nil while none runs
	answers *bufio.Reader
	wait    func() error
	pending chan cableAnswer // results of the current burst's calls; nil until they are sent
}

type cableAnswer struct {
	results []string
	seen    cable.Trace // what the UART had seen when the last call returned
	err     error
}

func cableProgram(t *testing.T) string {
	t.Helper()
	return lab.Built(t, "cable-program", func(path string) *exec.Cmd {
		return lab.Go(t, "build", "-o", path, "./tests/internal/cable/program")
	})
}

// playCable runs a history, and checks that the fixture differs from a local port exactly as the given rows of
// docs/reference/cable.md describe.
func playCable(t *testing.T, fixture cableFixture, rows []string, h cable.History) {
	p := &cablePlayer{t: t, fixture: fixture, model: cable.NewModel(rows)}
	defer func() {
		if p.conn != nil {
			_ = p.conn.Close() // makes the program exit
		}
		if seen, _, _ := fixture.far(); t.Failed() {
			t.Logf("played:       %v\nthe UART saw: %v\nit must see:  %v\nrows of docs/reference/cable.md in effect: %v", p.played, seen, p.model.Trace, p.model.Used)
		}
	}()
	p.model.Walk(h, p.play)
}

func (p *cablePlayer) play(b cable.Burst) {
	mayFail := b[0].Verb == "open" && p.model.MayFailToOpen()
	want, isSent := p.model.Do(b)
	p.played, p.pending = append(p.played, b), nil

	switch first := b[0]; {
	case first.Verb == "start":
		p.conn, p.wait = p.fixture.start()
		p.answers = bufio.NewReader(p.conn)
	case !first.IsCall():
		p.fixture.disturb(first, p)
	}

	if mayFail {
		wait.For(p.t, "an open that works", func() error {
			if results, err := p.ask("open"); err != nil || results[0] != cable.OK {
				return fmt.Errorf("it returns %q (%v)", results, err)
			}
			return nil
		})
	} else if len(want) > 0 {
		p.beginCalls()
		answer := <-p.pending
		if answer.err != nil || !slices.Equal(answer.results, want) {
			p.t.Fatalf("%q returned %q (%v), want %q", b, answer.results, answer.err, want)
		}
		if complete, _ := p.model.Trace.Allows(answer.seen); isSent && !complete {
			p.t.Fatalf("%q returned when the UART had seen only %v", b, answer.seen)
		}
	}

	if p.conn != nil && !p.model.IsRunning() {
		if err := p.wait(); err != nil {
			p.t.Fatalf("wait for the program to exit: %v", err)
		}
		_ = p.conn.Close()
		p.conn = nil
	}
	p.pause()
}

// beginCalls sends the current burst's calls to the program, unless they were already sent.
func (p *cablePlayer) beginCalls() {
	if p.pending != nil {
		return
	}
	pending, calls := make(chan cableAnswer, 1), p.played[len(p.played)-1].Calls()
	p.pending = pending
	go func() {
		var a cableAnswer
		a.results, a.err = p.ask(calls.String())
		a.seen, _, _ = p.fixture.far()
		pending <- a
	}()
}

// ask sends calls to the program and returns their results.
func (p *cablePlayer) ask(calls string) ([]string, error) {
	_ = p.conn.SetDeadline(time.Now().Add(wait.Limit))
	if _, err := fmt.Fprintln(p.conn, calls); err != nil {
		return nil, err
	}
	answer, err := p.answers.ReadString('\n')
	return strings.Split(strings.TrimSuffix(answer, "\n"), "|"), err
}

// pause waits until the UART and the program's port match the model.
func (p *cablePlayer) pause() {
	what := fmt.Sprintf("the effects of %q", p.played[len(p.played)-1])
	wait.For(p.t, what, wait.Every(10*time.Millisecond, func() error {
		seen, inForce, isBreaking := p.fixture.far()
		complete, possible := p.model.Trace.Allows(seen)
		switch want := p.model.Line(); {
		case !possible:
			p.t.Fatalf("wait for %s: the UART saw %v, want %v", what, seen, p.model.Trace)
		case !complete:
			return fmt.Errorf("the UART has not seen all")
		case p.model.IsOpen() && seen.LastEdge().What != cable.Edge(p.model.Outputs()).What:
			return fmt.Errorf("the outputs are %v, want %v", seen.LastEdge(), p.model.Outputs())
		case isBreaking:
			return fmt.Errorf("the break does not end")
		case !want.IsZero() && inForce != want:
			return fmt.Errorf("the UART has %v, want %v", inForce, want)
		}

		if err := p.checkView(); err != nil {
			return err
		}
		return p.fixture.checkIdle(p.model)
	}))
}

// checkView returns an error if the port state that the program reads back differs from the model.
func (p *cablePlayer) checkView() error {
	if p.conn == nil {
		return nil
	}
	view, err := p.ask("view")
	if err != nil {
		p.t.Fatalf("ask the program: %v", err)
	}
	if want := p.model.View(); view[0] != want {
		return fmt.Errorf("the program's port shows %q, want %q", view[0], want)
	}
	return nil
}
