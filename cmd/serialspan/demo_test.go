package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestDemoOnce runs the whole program: three agents, UDP on loopback, PTYs.
func TestDemoOnce(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	var out, errOut buffer
	var agents atomic.Int32 // number of running agents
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

// demo --outage fails if readings are lost. The test drops some of them at the meter.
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

// TestDemoCountsUntilItStops: the reader still counts while the web UI is served. If the reader fails, the demo
// reports that and continues.
func TestDemoCountsUntilItStops(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var out, errOut buffer
	masters, agents := make(chan io.Writer, 3), make(chan runner, 3)
	a := &app{
		in: strings.NewReader(""), out: &out, err: &errOut,
		newAgent: func(o agent.Options) (runner, error) {
			created, err := newAgent(o)
			agents <- created
			return created, err
		},
		openStick: func() (io.ReadWriteCloser, string, error) {
			master, slave, err := publish.OpenSimulatedPTY()
			masters <- master
			return mutedDevice{master}, slave, err
		},
	}

	ended := make(chan int, 1)
	go func() { ended <- a.run(ctx, []string{"demo"}) }()
	waitForText := func(b *buffer, text string) {
		t.Helper()
		wait.For(t, text, func() error {
			if !strings.Contains(b.String(), text) {
				return errors.New("the output is:\n" + out.String() + errOut.String())
			}
			return nil
		})
	}

	waitForText(&out, "Press Ctrl-C")
	_, meter := <-masters, <-masters
	_, _, consumer := <-agents, <-agents, <-agents
	wait.For(t, "the reader's session", func() error {
		isConnected := func(a client.Attachment) bool {
			return a.Device == "demo-meter" && a.State == client.AttachmentConnected
		}
		if all := consumer.Attachments(); !slices.ContainsFunc(all, isConnected) {
			return fmt.Errorf("the attachments are %+v", all)
		}
		return nil
	})

	if _, err := io.WriteString(meter, "\r\nreading 1: 400 W\r\nreading 4: 400 W\r\nreading 4: 400 W\r\nreading 5: 400 W\r\nnoise\r\n"); err != nil {
		t.Fatal(err)
	}
	waitForText(&errOut, "noise")

	cancel()
	const want = "In total: 3 readings received, 2 lost, 1 duplicated\n"
	if code := wait.Receive(t, "the exit code", ended); code != 0 || !strings.HasSuffix(out.String(), want) {
		t.Errorf("exit %d, want 0 and %q\n%s%s", code, want, out.String(), errOut.String())
	}
}

// mutedDevice discards what a simulated device sends, so that the test can send data in its place.
type mutedDevice struct{ io.ReadWriteCloser }

func (mutedDevice) Write(p []byte) (int, error) { return len(p), nil }

// The demo prints the address of the consumer's web UI, and an admin token that works there.
func TestDemoNamesItsWebUI(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	shown, out := io.Pipe()
	wait.CloseIfHung(t, "the output", shown)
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
	browser := &http.Client{Timeout: wait.Limit, Transport: &http.Transport{DisableKeepAlives: true}}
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
	_, _ = io.Copy(io.Discard, shown) // discard the totals that the demo prints on exit
	if code := wait.Receive(t, "the exit code", ended); code != 0 {
		t.Errorf("exit code is %d, want 0; stderr: %s", code, errOut.String())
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

// lastingStick checks that the stick is closed only after the agents have stopped. Otherwise an agent could reopen
// its path, which may belong to another program by then.
type lastingStick struct {
	io.ReadWriteCloser
	t      *testing.T
	agents *atomic.Int32
}

func (s lastingStick) Close() error {
	if n := s.agents.Load(); n > 0 {
		s.t.Errorf("the stick was closed while %d agents were still running", n)
	}
	return s.ReadWriteCloser.Close()
}
