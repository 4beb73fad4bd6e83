package interview

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/output"
	"github.com/serialspan/serialspan/registry"
)

// fixedAgent always has the same status.
type fixedAgent client.StatusAnswer

func (a fixedAgent) StatusAnswer(context.Context) (client.StatusAnswer, error) {
	return client.StatusAnswer(a), nil
}

// shed returns the status of a host with a built-in port, a USB adapter that a program is using, and a published stick.
func shed() client.StatusAnswer {
	adapter := profile.Candidate{Path: "/dev/ttyUSB0"}
	adapter.Hardware.VID = "0403"
	adapter.Hardware.Serial = "A1B2C3D4"
	return client.StatusAnswer{
		Ports: []client.SerialPort{
			{Candidate: profile.Candidate{Path: "/dev/ttyS0"}, Next: "publish it"},
			{Candidate: adapter, Next: "publish it", User: "minicom"},
			{Candidate: profile.Candidate{Path: "/dev/ttyACM0"}, Device: "lock"},
		},
		Devices: []client.Device{{Node: "shed", Device: registry.Device{Name: "lock", State: registry.StateAvailable}}},
	}
}

// answer runs Ask with a user who types each line after pause, and is silent afterwards.
func answer(t *testing.T, agent Agent, pause time.Duration, lines ...string) (args, printed string, err error) {
	in, keyboard := io.Pipe()
	defer keyboard.Close()
	typed := make(chan struct{})
	defer func() { in.Close(); <-typed }()
	go func() {
		defer close(typed)
		for _, line := range lines {
			time.Sleep(pause)
			if line == "^D" {
				keyboard.Close()
			}
			_, _ = io.WriteString(keyboard, line+"\n") // fails when Ask has returned
		}
	}()

	var screen strings.Builder
	words, err := Ask(t.Context(), output.Streams{In: in, Out: &screen, Err: &screen}, agent, shed())
	return strings.Join(words, " "), screen.String(), err
}

func TestAnswersBecomeCommand(t *testing.T) {
	for want, lines := range map[string][]string{
		"ttyUSB0 --name meter --line 115200n81 --expect 1m --hold 2m":  {"1", "meter", "1", ""},
		"ttyUSB0 --name old --line 9600e71 --expect 1m --hold 2m":      {"1", "old", "1", "9600e71"},
		"ttyS0 --name bus --line 19200e81 --protocol modbus":           {"3", "2", "LOCK", "a b", "bus", "0", "2", "", "fast", "19200e81"},
		"ttyUSB0 --name router --line 9600n81 --hold 2m --history 1MB": {"1", "router", "7", "9600n81", "y"},
		"ttyUSB0 --name switch --line 9600n81 --hold 2m":               {"1", "switch", "7", "9600n81", ""},
		"ttyUSB0 --name radio --kind zwave":                            {"1", "radio", "8"},
	} {
		synctest.Test(t, func(t *testing.T) {
			args, printed, err := answer(t, fixedAgent(shed()), 10*time.Second, lines...)
			if args != want || err != nil || !strings.Contains(printed, "serialspan publish "+want+"\n") {
				t.Errorf("%q: got %q (%v), want %q:\n%s", lines, args, err, want, printed)
			}
			if isNamed := strings.Contains(printed, "is in use by minicom"); isNamed != strings.HasPrefix(want, "ttyUSB0") {
				t.Errorf("%q: want a note on minicom only for its port:\n%s", lines, printed)
			}
		})
	}
}

func TestScriptsPublishNothing(t *testing.T) {
	for name, lines := range map[string][]string{
		"silence": nil, "Enter": {""}, "no": {"n"}, "end of input": {"^D"}, "yes to all": {"y", "y", "y"}, "late end of input": {"1", "meter", "^D"},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			args, _, err := answer(t, fixedAgent(shed()), 0, lines...)
			if took := time.Since(began); !errors.Is(err, ErrDeclined) || (took == patience) != (name == "silence") {
				t.Errorf("%s: got %q (%v) after %v, want ErrDeclined, and a wait only for silence", name, args, err, took)
			}
		})
	}
}

func TestSwappedAdapterIsNotPublished(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		later := shed()
		later.Ports[1].Hardware.Serial = "T7W2I9N0"
		if args, _, err := answer(t, fixedAgent(later), 0, "1", "meter", "1", ""); !errors.Is(err, client.NotFound) {
			t.Errorf("got %q (%v), want NotFound", args, err)
		}
	})
}

func TestOnlyNewAdaptersCount(t *testing.T) {
	builtIn, unpublished := shed(), shed()
	builtIn.Ports = builtIn.Ports[:1]
	unpublished.Ports[1].By = client.ByCommand
	if !HasNewAdapter(shed()) || HasNewAdapter(builtIn) || HasNewAdapter(unpublished) {
		t.Error("want a new adapter only for a USB port on which nobody has decided")
	}
}
