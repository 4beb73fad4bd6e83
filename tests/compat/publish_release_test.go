package compat

import (
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/manual"
	"github.com/serialspan/serialspan/tests/internal/modbustest"
	"github.com/serialspan/serialspan/tests/internal/releases"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestPublishOptionsWithRelease publishes two Modbus buses by command, and downgrades the agent to 0.2.0, which
// treats them as plain devices and rewrites the state. After the upgrade, they must be buses again.
func TestPublishOptionsWithRelease(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	host := lab.NewNetwork(t, "edge").Host("edge")
	edge := lab.StartAgent(t, host, "edge", lab.NewSecret(t), nil)
	edge.MustRun("publish", lab.NewModbusBus(t, 38400).Path, "--name", "heating", "--line", "38400n81")
	edge.WaitDevice("heating")
	attach := host.Command(t.Context(), lab.Program(t), "--socket", edge.Socket(), "attach", "heating", "--modbus", "127.0.0.1:5020")
	if out, err := attach.CombinedOutput(); err != nil || !strings.Contains(string(out), "run on that host: serialspan publish heating --protocol modbus") {
		t.Errorf("attach --modbus without a bus: %v; want the command that makes one:\n%s", err, out)
	}

	edge.MustRun("publish", "heating", "--protocol", "modbus",
		"--profile", "none", "--busy", "Share", "--hold", "2m", "--history", "64kB", "--keep-history", "--expect", "1h")
	edge.MustRun("publish", "tcp://127.0.0.1:4196", "--name", "gateway", "--line", "9600n81", "--protocol", "modbus")
	want := func(isBus bool) {
		t.Helper()
		wait.For(t, fmt.Sprint("both devices, as buses: ", isBus), func() error {
			devices, err := edge.Client().Devices(t.Context())
			found := 0
			for _, d := range devices {
				if (d.Name == "heating" || d.Name == "gateway") && slices.Contains(d.Capabilities, session.CapabilityModbus) == isBus {
					found++
				}
			}
			if err == nil && found != 2 {
				err = fmt.Errorf("the devices are %+v", devices)
			}
			return err
		})
	}
	restartAs := func(program string) {
		edge.Stop()
		edge.Program = program
		edge.Start()
		edge.WaitControl()
	}
	want(true)

	restartAs(lab.ProgramOf(t, releases.V020))
	want(false)
	edge.MustRun("publish", lab.NewTTY(t).Path, "--name", "second")
	// Ignore the message about a state directory on tmpfs, since /tmp may be in memory.
	if out, _ := edge.Run("status"); strings.Count(out, "state directory") > strings.Count(out, "(tmpfs)") {
		t.Errorf("0.2.0 reports a problem with the state directory, want none:\n%s", out)
	}

	restartAs(lab.Program(t))
	want(true)
	edge.WaitDevice("second")
	const rule = `name: "heating", profile: "none", line: 38400n81, protocol: modbus, busy: share, hold: 2m0s, history: 64kB, keep_history: true, expect: 1h0m0s}`
	out := edge.MustRun("ports")
	_, rules, _ := strings.Cut(out, "devices.rules:\n")
	if err := manual.LoadConfig(t, "devices:\n  rules:\n"+rules); err != nil || !strings.Contains(rules, rule) {
		t.Errorf("load the rules printed by ports: %v; want valid rules including %s:\n%s", err, rule, out)
	}

	master := modbustest.NewMaster(t, edge, "heating", "modbus", 5020)
	wait.For(t, "a value by Modbus TCP", func() error { return master.Read(200, 3) })
}

// TestPublishStandby checks that a gateway published with --standby on two hosts appears as a single device.
func TestPublishStandby(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	network, secret := lab.NewNetwork(t, "gateway", "a", "b"), lab.NewSecret(t)
	var gateway net.Listener // no Accept loop is needed; the kernel completes the connections
	at := network.Host("gateway")
	if err := at.Do(func() (err error) { gateway, err = net.Listen("tcp", at.Addr.String()+":23"); return err }); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = gateway.Close() }()

	var agent *lab.Agent
	for _, name := range []string{"a", "b"} {
		agent = lab.StartAgent(t, network.Host(name), name, secret, lab.Settings{"cluster": lab.Settings{"join": []string{network.Host("a").Addr.String()}}})
		if _, err := agent.Run("publish", "tcp://"+gateway.Addr().String(), "--standby"); err == nil || !strings.Contains(err.Error(), "the same device name on all hosts") {
			t.Errorf("publish --standby without --name = %v, want an error that asks for a common name", err)
		}
		agent.MustRun("publish", "tcp://"+gateway.Addr().String(), "--name", "zwave", "--standby")
		agent.WaitDevice("zwave")
	}

	wait.For(t, "one device with a host that stands by", func() error {
		devices, err := agent.Client().Devices(t.Context())
		out, _ := agent.Run("status")
		if err != nil {
			return err
		}
		if len(devices) != 1 || devices[0].Standby == nil {
			return fmt.Errorf("devices = %+v, want one with standby hosts", devices)
		}
		if !strings.Contains(out, "nothing is wrong") {
			return fmt.Errorf("want a status without problems, got:\n%s", out)
		}
		return nil
	})
}
