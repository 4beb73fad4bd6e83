package programtest

import (
	"context"
	"fmt"
	"maps"
	"net"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/wait"
)

// Way is a method of accessing a device, and a column of the table.
type Way string

// The access methods.
const (
	WayPTY Way = "PTY"
	WayUSB Way = "`--usb`"
	WayRun Way = "`run`"
)

// Timeout is the timeout for a program and for each wait. It is long because VMs are slow on a loaded host.
const Timeout = 3 * time.Minute

// Runner runs a program to its end, and returns its standard output and standard error. It
// replaces each argument "{}" by the path of the port.
type Runner func(args ...string) (output string, err error)

// Owner is an agent that publishes one device per test case, named after the case.
type Owner struct {
	*lab.Agent
	Port  string // the agent's UDP port on 127.0.0.1
	uarts map[string]*lab.UART
}

// StartOwner starts an owner for one call of RunCases.
func StartOwner(t *testing.T, secretFile string) *Owner {
	t.Helper()
	lab.NeedTools(t, programTools...)
	o := &Owner{uarts: map[string]*lab.UART{}}
	var rules []lab.Settings
	var uarts []*lab.UART
	for _, s := range Cases() {
		uart := lab.NewUART(t, s.inputs, s.device)
		rule := lab.Settings{"match": lab.Settings{"path": uart.Path}, "name": s.name}
		maps.Copy(rule, s.rule)
		o.uarts[s.name], uarts, rules = uart, append(uarts, uart), append(rules, rule)
	}

	o.Agent = lab.StartAgentWithUARTs(t, "owner", secretFile, lab.Settings{
		"mesh": lab.Settings{"listen": "127.0.0.1:0"}, "devices": lab.Settings{"rules": rules},
	}, uarts)
	status, err := o.Client().Status(t.Context())
	if err == nil {
		_, o.Port, err = net.SplitHostPort(status.Listen)
	}
	if err != nil {
		t.Fatal(err)
	}
	return o
}

// RunCases runs each case as a subtest, and checks the outcome expected for the access method w. prepare sets up
// access to the device.
func RunCases(t *testing.T, owner *Owner, w Way, prepare func(t *testing.T, device string) Runner) {
	for _, s := range Cases() {
		t.Run(s.name, func(t *testing.T) {
			run, uart := prepare(t, s.name), owner.uarts[s.name]
			works, outputs := true, ""
			for range max(1, s.times) {
				out, err := run(s.command...)
				works = works && err == nil && strings.Contains(out, s.prints)
				outputs += fmt.Sprintf("%s(%v)\n", out, err)
				wait.Within(t, "the device to be available", Timeout, observe.CheckDeviceState(t, owner.Client(), s.name, client.DeviceAvailable))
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
			wait.For(t, "the UART to see "+want.Saw, func() error {
				if saw := s.saw(uart.History()); saw != want.Saw {
					return fmt.Errorf("it saw %s", saw)
				}
				return nil
			})
		})
	}
}

// RunHere runs a program on the test host, and returns its combined output.
func RunHere(t *testing.T, args []string) (string, error) {
	ctx, cancel := context.WithTimeout(t.Context(), Timeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.WaitDelay = time.Second
	out, err := cmd.CombinedOutput()
	return string(out), err
}
