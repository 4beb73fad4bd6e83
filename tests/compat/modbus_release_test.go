package compat

import (
	"fmt"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/modbustest"
	"github.com/serialspan/serialspan/tests/internal/releases"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestModbusServerWithRelease checks that a 0.2.0 consumer can use a Modbus TCP server published by the current
// agent. The device must also survive a downgrade of its owner to 0.2.0, which rewrites the state, and the upgrade
// back.
func TestModbusServerWithRelease(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	lab.NeedTools(t, "socat", lab.SystemPython)
	network, secret, before := lab.NewNetwork(t, "edge", "old"), lab.NewSecret(t), lab.ProgramOf(t, releases.V020)
	at := network.Host("edge")
	server := modbustest.StartServer(t, at, 502)
	edge := lab.StartAgent(t, at, "edge", secret, nil)
	old := lab.StartAgentBy(t, before, network.Host("old"), "old", secret, lab.Settings{"cluster": lab.Settings{"join": []string{at.Addr.String()}}})

	edge.MustRun("publish", "modbus://"+server, "--name", "inverter")
	edge.MustRun("publish", lab.NewTTY(t).Path, "--name", "first")
	old.WaitDevice("inverter")
	for i, m := range []lab.ModbusMaster{modbustest.NewMaster(t, old, "inverter", "modbus", 5020), modbustest.NewMaster(t, old, "inverter", "pty", 0)} {
		m.Unit = 255
		wait.For(t, "a value on 0.2.0", func() error { return m.Read(uint16(100*i), 3) })
	}

	restartAs := func(program string) {
		edge.Stop()
		edge.Program = program
		edge.Start()
		edge.WaitControl()
		edge.WaitDevice("first")
	}
	restartAs(before)
	wait.For(t, "0.2.0 to name the device that it cannot run", func() error {
		if out, _ := edge.Run("status"); !strings.Contains(out, "inverter") || !strings.Contains(out, "modbus://") || strings.Contains(out, ".broken") {
			return fmt.Errorf("status says:\n%s", out)
		}
		return nil
	})
	edge.MustRun("publish", lab.NewTTY(t).Path, "--name", "second")

	restartAs(lab.Program(t))
	edge.WaitDevice("second")
	wait.For(t, "the server after the update", func() error {
		found, err := edge.Client().Resolve(t.Context(), "inverter")
		if d := found.Device; err == nil && d.State != client.DeviceAvailable && d.State != client.DeviceInUse { // may be in use, because the masters on "old" reconnect
			return fmt.Errorf("it is %s (%s)", d.State, d.Detail)
		}
		return err
	})
	m := modbustest.NewMaster(t, edge, "inverter", "modbus", 5020)
	wait.For(t, "a value after the update", func() error { return m.Read(200, 3) })
}
