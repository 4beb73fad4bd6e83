package homeassistant

import (
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/manual"
	"github.com/serialspan/serialspan/tests/internal/modbustest"
	"github.com/serialspan/serialspan/tests/internal/recipe"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestToolPymodbus lets two masters with default settings share a bus that has a slow and a dead unit, while the
// network is cut. One uses a PTY, and the other Modbus TCP. The control polls such a bus on a cable.
// None may read a wrong value.
func TestToolPymodbus(t *testing.T) {
	t.Parallel()
	python := toolEnvironment.program(t, "python")
	newBus := func() string {
		return lab.NewModbusBusOf(t, 38400, map[byte]time.Duration{1: 0, 2: 600 * time.Millisecond}).Path
	}
	shed, server := newToolHosts(t)
	shed.Plug("ttyUSB0", newBus(), "0403:6001", "Adapter")
	shed.Launch().MustRun("publish", "ttyUSB0", "--name", "bus", "--line", "38400n81", "--protocol", "modbus")
	server.Launch().WaitDevice("bus")
	server.MustRun("attach", "bus")
	server.MustRun("attach", "bus", "--modbus", "127.0.0.1:5020")

	units := append([]string{"2", "9"}, slices.Repeat([]string{"1"}, 200)...) // slow, dead and healthy
	script := filepath.Join(lab.Root(t), "tests/clients/modbus_poll.py")
	masters := map[string]*lab.Process{}
	for name, port := range map[string]string{"PTY": "/dev/serialspan/bus", "Modbus TCP": "127.0.0.1:5020", "cable": newBus()} {
		firstRegister := fmt.Sprint(1000 * len(masters))
		masters[name] = lab.Run(t, server.Namespace, "nsenter", server.Enter(append([]string{python, script, "pymodbus", port, firstRegister}, units...)...)...)
	}

	awaitValues(t, masters)
	for _, outage := range []time.Duration{time.Second, 5 * time.Second} {
		server.Recipe.Network.CutOff(t, shed.Namespace, lab.Drop, outage)
		awaitValues(t, masters)
	}
	for name, master := range masters {
		reads := modbustest.CountPolls(master.Output())
		t.Logf("%s: %+v", name, reads)
		if reads.Wrong > 0 {
			t.Errorf("the master on %s has read wrong values:\n%s", name, master.Output())
		}
	}
}

// awaitValues waits until each master has read ten more correct values.
func awaitValues(t *testing.T, masters map[string]*lab.Process) {
	t.Helper()
	want := map[string]int{}
	for name, master := range masters {
		want[name] = modbustest.CountPolls(master.Output()).Right + 10
	}
	wait.For(t, "each master to read values", wait.Every(pollInterval, func() error {
		for name, master := range masters {
			if reads := modbustest.CountPolls(master.Output()); reads.Right < want[name] {
				return fmt.Errorf("the master on %s has %+v, want %d correct values", name, reads, want[name])
			}
		}
		return nil
	}))
}

// TestToolPymodbusRecipe runs the manual's script, and then again in an outage, in which it must print an exception.
func TestToolPymodbusRecipe(t *testing.T) {
	t.Parallel()
	python := toolEnvironment.program(t, "python")
	r := recipe.New(t, manual.RecipeSections(t)["Read a Modbus meter from Python"])
	shed := r.NewHost("shed")
	shed.Plug("ttyUSB0", lab.NewModbusBus(t, 9600).Path, recipe.FTDI, "Adapter")
	shed.Launch()
	server := r.NewHost("server").Launch()
	server.Install("python3", "'"+python+"'")
	server.Save("meter.py", r.Texts("python")[0])

	r.Run("publish")
	server.WaitDevice("meter")
	r.Run("attach")
	again := r.Steps[0]
	r.Run("meter.py")

	r.Network.Cut(t, shed.Namespace, lab.Drop)
	printed, _ := r.Shells[again.Machine](again.Command).CombinedOutput() // it fails if it raises the exception
	if !regexp.MustCompile(`exception_code=|ModbusIOException`).Match(printed) {
		t.Errorf("in an outage, the script has printed %q, want an exception", printed)
	}
	t.Logf("in an outage: %s", printed)
}
