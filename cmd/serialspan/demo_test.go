package main

import (
	"context"
	"io"
	"net/http"
	"os"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent"
)

// TestDemoOnce runs the whole program: three agents, UDP on loopback, PTYs.
func TestDemoOnce(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	var out, errOut buffer
	var agents atomic.Int32 // that run
	a := &app{
		in: strings.NewReader(""), out: &out, err: &errOut,
		newAgent: func(o agent.Options) (runner, error) {
			if o.Ports.Discover == nil {
				t.Errorf("%s lists this machine's serial ports", o.Config.Node.Name)
			}
			agent, err := newAgent(o)
			return countedRunner{agent, &agents}, err
		},
		openStick: func() (io.ReadWriteCloser, string, error) {
			master, slave, err := publish.OpenSimulatedPTY()
			return lastingStick{master, t, &agents}, slave, err
		},
	}
	code := a.run(t.Context(), []string{"demo", "--once"})
	for _, want := range []string{"edge", "cloud", "consumer", "demo-stick", "picocom -c ", "round trip through the PTY", "round trip through the TCP"} {
		if code != 0 || !strings.Contains(out.String(), want) {
			t.Fatalf("exit %d, want %q\n%s%s", code, want, out.String(), errOut.String())
		}
	}
	if left, _ := os.ReadDir(os.TempDir()); len(left) != 0 {
		t.Errorf("left behind: %v", left)
	}
}

// TestDemoFailsOnLostReading: the check of --outage notices readings that never leave the meter.
func TestDemoFailsOnLostReading(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	var out, errOut buffer
	a := &app{
		in: strings.NewReader(""), out: &out, err: &errOut, newAgent: newAgent,
		openStick: func() (io.ReadWriteCloser, string, error) {
			master, slave, err := publish.OpenSimulatedPTY()
			return lossyMeter{master}, slave, err
		},
	}
	code := a.run(t.Context(), []string{"demo", "--outage", "--once"})
	if code != exitFailed || !regexp.MustCompile(`, [1-9]\d* lost`).MatchString(out.String()) || !strings.Contains(errOut.String(), "readings were lost") {
		t.Errorf("exit %d, want a failure for lost readings\n%s%s", code, out.String(), errOut.String())
	}
}

// lossyMeter drops the readings whose number ends in 7.
type lossyMeter struct{ io.ReadWriteCloser }

func (m lossyMeter) Write(p []byte) (int, error) {
	if strings.Contains(string(p), "7:") {
		return len(p), nil
	}
	return m.ReadWriteCloser.Write(p)
}

// TestDemoNamesItsWebUI: the printed address has the web UI of the demo's consumer, and the token works.
func TestDemoNamesItsWebUI(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	shown, out := io.Pipe()
	var errOut buffer
	ended := make(chan int, 1)
	go func() {
		defer out.Close()
		ended <- (&app{in: strings.NewReader(""), out: out, err: &errOut, newAgent: newAgent, openStick: publish.OpenSimulatedPTY}).run(ctx, []string{"demo"})
	}()
	printed := expect(t, shown, "Press Ctrl-C to stop the demo and remove its files.\n")
	if !strings.Contains(printed, `"Enable sending"`) {
		t.Errorf("the demo does not say how to send:\n%s", printed)
	}
	address := regexp.MustCompile(`http://\S+`).FindString(printed)
	browser := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	signIn, err := http.NewRequest(http.MethodPost, address+"/admin/sign-in", nil)
	if err != nil {
		t.Fatal(err)
	}
	signIn.Header.Set("Serialspan-Admin-Token", regexp.MustCompile(`admin token +(\S+)`).FindStringSubmatch(printed)[1])
	answer, err := browser.Do(signIn)
	if err != nil || answer.StatusCode != http.StatusNoContent {
		t.Fatalf("sign in with the printed token: %v, %v", answer, err)
	}
	answer.Body.Close()
	answer, err = browser.Get(address + "/live")
	if err != nil {
		t.Fatal(err)
	}
	expect(t, answer.Body, `"node":"consumer"`)
	answer.Body.Close()
	cancel()
	if code := <-ended; code != 0 {
		t.Errorf("exit %d: %s", code, errOut.String())
	}
}

type countedRunner struct {
	runner
	agents *atomic.Int32
}

func (r countedRunner) Run(ctx context.Context) error {
	r.agents.Add(1)
	defer r.agents.Add(-1)
	return r.runner.Run(ctx)
}

// lastingStick checks that the stick ends after the agents. Otherwise an agent could open its path,
// which may belong to another program by then.
type lastingStick struct {
	io.ReadWriteCloser
	t      *testing.T
	agents *atomic.Int32
}

func (s lastingStick) Close() error {
	if n := s.agents.Load(); n > 0 {
		s.t.Errorf("the stick ends before %d agents", n)
	}
	return s.ReadWriteCloser.Close()
}
