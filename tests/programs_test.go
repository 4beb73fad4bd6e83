package tests

import (
	"context"
	"fmt"
	"net"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

// These tests verify the table in docs/programs.md. Each case runs a real program against a simulated device
// behind a simulated UART, and checks what the UART sees with each access method.
//
//	program ─ PTY, --usb or run ─ agent consumer ═══ agent owner ─ lab.UART ─ device

// way is a method of accessing a device, and a column of the table.
type way string

const (
	wayPTY way = "PTY"
	wayUSB way = "`--usb`"
	wayRun way = "`run`"
)

// programTimeout is the timeout for a program and for each wait. It is long because VMs are slow on a loaded host.
const programTimeout = 3 * time.Minute

// programRunner runs a program to its end, and returns its standard output and standard error. It
// replaces each argument "{}" by the path of the port.
type programRunner func(args ...string) (output string, err error)

// programOwner is an agent that publishes one device per test case, named after the case.
type programOwner struct {
	*lab.Agent
	port  string // the agent's UDP port on 127.0.0.1
	uarts map[string]*lab.UART
}

// startProgramOwner starts an owner for one call of runProgramCases.
func startProgramOwner(t *testing.T, secretFile string) *programOwner {
	t.Helper()
	lab.NeedTools(t, programTools...)
	o := &programOwner{uarts: map[string]*lab.UART{}}
	var rules []lab.Settings
	var uarts []*lab.UART
	for _, s := range programCases() {
		uart := lab.NewUART(t, s.inputs, s.device)
		rule := lab.Settings{"match": lab.Settings{"path": uart.Path}, "name": s.name}
		for key, value := range s.rule {
			rule[key] = value
		}
		o.uarts[s.name], uarts, rules = uart, append(uarts, uart), append(rules, rule)
	}

	o.Agent = lab.StartAgentWithUARTs(t, "owner", secretFile, lab.Settings{
		"mesh": lab.Settings{"listen": "127.0.0.1:0"}, "devices": lab.Settings{"rules": rules},
	}, uarts)
	status, err := o.Client().Status(t.Context())
	if err == nil {
		_, o.port, err = net.SplitHostPort(status.Listen)
	}
	if err != nil {
		t.Fatal(err)
	}
	return o
}

// runProgramCases runs each case as a subtest, and checks the outcome expected for the access method w. prepare sets up
// access to the device.
func runProgramCases(t *testing.T, owner *programOwner, w way, prepare func(t *testing.T, device string) programRunner) {
	for _, s := range programCases() {
		t.Run(s.name, func(t *testing.T) {
			run, uart := prepare(t, s.name), owner.uarts[s.name]
			works, outputs := true, ""
			for range max(1, s.times) {
				out, err := run(s.command...)
				works = works && err == nil && strings.Contains(out, s.prints)
				outputs += fmt.Sprintf("%s(%v)\n", out, err)
				wait.Within(t, "the device to be available", programTimeout, checkDeviceState(t, owner.Client(), s.name, client.DeviceAvailable))
			}
			defer func() {
				if t.Failed() {
					t.Logf("the program printed:\n%sthe UART saw: %+v", outputs, uart.History())
				}
			}()

			want := s.outcome(w)
			if works == want.programFails || !strings.Contains(outputs, want.complaint) {
				t.Fatalf("the program succeeded: %v; want %+v", works, want)
			}
			wait.For(t, "the UART to see "+want.saw, func() error {
				if saw := s.saw(uart.History()); saw != want.saw {
					return fmt.Errorf("it saw %s", saw)
				}
				return nil
			})
		})
	}
}

// startProgramConsumer starts an agent that joins the owner.
func startProgramConsumer(t *testing.T, owner *programOwner, secretFile string) *lab.Agent {
	t.Helper()
	return lab.StartAgent(t, nil, "consumer", secretFile, lab.Settings{
		"mesh": lab.Settings{"listen": "127.0.0.1:0"}, "cluster": lab.Settings{"join": []string{"127.0.0.1:" + owner.port}},
	})
}

// runHere runs a program on the test host, and returns its combined output.
func runHere(t *testing.T, args []string) (string, error) {
	ctx, cancel := context.WithTimeout(t.Context(), programTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.WaitDelay = time.Second
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func TestProgramsOnPTY(t *testing.T) {
	t.Parallel()
	secret := lab.NewSecret(t)
	owner := startProgramOwner(t, secret)
	consumer := startProgramConsumer(t, owner, secret)
	runProgramCases(t, owner, wayPTY, func(t *testing.T, device string) programRunner {
		wait.Within(t, "the device to be available", programTimeout, checkDeviceState(t, consumer.Client(), device, client.DeviceAvailable))
		link := filepath.Join(consumer.Dir, device)
		if _, err := consumer.Run("attach", device, "--pty", link); err != nil {
			t.Fatal(err)
		}
		return func(args ...string) (string, error) {
			args = slices.Clone(args)
			args[slices.Index(args, "{}")] = link
			return runHere(t, args)
		}
	})
}
