package compat

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/registry"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/modbustest"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/internal/releases"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestPromiseMembers checks that the protocol features added since 0.2.0 work between the latest release and the
// current build, in both roles. TestVersions and TestUpdateUnderTraffic cover the features of 0.1.0.
func TestPromiseMembers(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	releases.WithPrograms(t, func(t *testing.T, before, now string) {
		play := func(name string, scenario func(t *testing.T, near, far string), near, far string) {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				scenario(t, near, far)
			})
		}

		play("as hub and consumer", testMembers020, before, now)
		play("as owner and guest", testMembers020, now, before)
		play("as the host that takes over", testMembers030, before, now)
		play("as the host that stops", testMembers030, now, before)
		play("as the user of a board", testMembers040, before, now)
		play("as the owner of a board", testMembers040, now, before)
		play("as the user of a Modbus server", testMembers050, before, now)
		play("as the owner of a Modbus server", testMembers050, now, before)
		play("as the admin of a site", testMembers060, before, now)
		play("as a site and a job", testMembers060, now, before)
		play("as the admin that rotates", testMembers070, before, now)
		play("as a member without admins", testMembers070, now, before)
		play("as the reader of a meter", testReaderOutage070, before, now)
		play("as the owner of a meter", testReaderOutage070, now, before)
		play("as the user of a lock", testMembers080, before, now)
		play("as the owner of a lock", testMembers080, now, before)
		play("as the host that dates commands", testDates090, before, now)
		play("as the host that checks dates", testDates090, now, before)
		play("as the user of a weakened device", testProtection090, before, now)
		play("as the owner of a weakened device", testProtection090, now, before)
		play("as the admin that awaits confirmations", testConfirmations090, before, now)
		play("as a member that confirms", testConfirmations090, now, before)
		play("as the version to which a host returns", testDowngrade090, now, before)
		play("as the user of a door controller", testLimits0100, before, now)
		play("as the owner of a door controller", testLimits0100, now, before)
		play("as the reader of a backlog", testBacklog0100, before, now)
		play("as the owner of a backlog", testBacklog0100, now, before)
		play("as the user of a printer", testFlushed0100, before, now)
		play("as the owner of a printer", testFlushed0100, now, before)
		play("as the agent that hands over node IDs", testNodeIDHandover0100, before, now)
		play("as the agent that takes over node IDs", testNodeIDHandover0100, now, before)
		play("as the host that removes", testRemoval0120, before, now)
		play("as a member that applies a removal", testRemoval0120, now, before)
		play("as the till that awaits its turn", testTurns0120, before, now)
		play("as the owner that grants turns", testTurns0120, now, before)
		play("as the host of a G-code sender", testPrinterPower0120, before, now)
		play("as the owner of a 3D printer", testPrinterPower0120, now, before)
		play("as the listener in a long outage", testLinger0120, before, now)
		play("as the owner that keeps readings", testLinger0120, now, before)
		play("as the host that dates signals", testLateSignal0120, before, now)
		play("as the host that drops late signals", testLateSignal0120, now, before)
	})
}

// testMembers020 exercises the protocol features added in 0.2.0. hub and consumer run the binary near, and edge
// and guest run far.
//
//	consumer ═ UDP ═ hub ═ UDP, then a WebSocket ═ edge ─ devices
//	                  ╚═══ WebSocket ═ guest
func testMembers020(t *testing.T, near, far string) {
	network, secret := lab.NewNetwork(t, "hub", "edge", "consumer", "guest"), lab.NewSecretBy(t, near)
	hubAddr := network.Host("hub").Addr.String()
	join := lab.Settings{"join": []string{hubAddr}}
	stick, twin := lab.NewTTY(t), lab.NewTTY(t)
	sysfs := network.Host("edge").NewSysfs(t)
	sysfs.Plug(stick, "1-1", "K7Q2M9XA")
	sysfs.Plug(twin, "1-2", "K7Q2M9XA")
	hub := lab.StartAgentBy(t, near, network.Host("hub"), "hub", secret, lab.Settings{
		"mesh": lab.Settings{"relay": "on", "websocket": lab.Settings{"listen": ":443", "url": "wss://" + hubAddr + "/serialspan"}},
	})
	edge := lab.StartAgentBy(t, far, network.Host("edge"), "edge", secret, lab.Settings{"cluster": join, "devices": lab.Settings{"rules": []lab.Settings{
		{"match": lab.Settings{"port": "1-1"}, "name": "stick", "line": "9600n81", "hold": "2m"},
		{"match": lab.Settings{"port": "1-2"}, "name": "mute", "expect": "1s"},
		{"match": lab.Settings{"path": lab.NewModbusBus(t, 115200).Path}, "name": "bus", "protocol": "modbus"},
	}}})
	consumer := lab.StartAgentBy(t, near, network.Host("consumer"), "consumer", secret, lab.Settings{"cluster": join})

	consumer.WaitDevice("stick")
	link := filepath.Join(consumer.Dir, "stick")
	consumer.MustRun("attach", "stick", "--pty", link)
	app := lab.OpenTTY(t, link)
	consumer.WaitAttachment(link, client.AttachmentConnected)
	lab.Exchange(t, app, stick, 16<<10)
	first := observe.SessionOf(t, consumer.Client(), "stick")

	// Block UDP. The edge must learn the WebSocket URL from the hub's node record.
	network.PassOnlyHTTPS(t, network.Host("edge"))
	if _, err := stick.Write([]byte{'x'}); err != nil { // an idle session would not notice the firewall
		t.Fatal(err)
	}
	observe.WaitPath(t, edge, "hub", "websocket")
	wantText(t, app, "x")
	lab.Exchange(t, app, stick, 16<<10)
	if s := observe.SessionOf(t, consumer.Client(), "stick"); s.ID != first.ID || s.Gaps > 0 || s.Path != "via hub" {
		t.Errorf("the session is %+v; want %s via hub, without a gap", s, first.ID)
	}

	wantModbusBus(t, consumer, edge)

	consumer.MustRun("attach", "mute", "--pty", filepath.Join(consumer.Dir, "mute"))
	lab.OpenTTY(t, filepath.Join(consumer.Dir, "mute"))
	wait.For(t, "the new fields of a device", func() error {
		found, err := consumer.Client().Resolve(t.Context(), "mute")
		if err != nil {
			return err
		}
		usb := registry.USB{Maker: "Lab", Release: 0x260, Class: 2, Port: 1}
		if d := found.Device; !d.HasTwin || d.USB != usb || d.Silent == "" {
			return fmt.Errorf("the consumer has %+v; want a silent twin with %+v", d, usb)
		}
		return nil
	})

	observe.SpeedOf(t, app, 57600)
	wait.For(t, "the rule's line beside the program's", func() error {
		found, err := consumer.Client().Resolve(t.Context(), "stick")
		if d := found.Device; err == nil && (d.Line != "57600n81" || d.RuleLine != "9600n81") {
			return fmt.Errorf("they are %q and %q", d.RuleLine, d.Line)
		}
		return err
	})

	network.PassOnlyHTTPS(t, network.Host("guest"))
	wantInvited(t, hub, secret, far, network.Host("guest"))
}

// wantModbusBus reads registers through a Modbus TCP attachment and a PTY. The former works only if both agents
// treat the device as a bus.
func wantModbusBus(t *testing.T, consumer, owner *lab.Agent) {
	t.Helper()
	consumer.WaitDevice("bus")
	masters := []lab.ModbusMaster{modbustest.NewMaster(t, consumer, "bus", "modbus", 5020), modbustest.NewMaster(t, consumer, "bus", "pty", 0)}
	for i := range 4 {
		wait.For(t, "a value of the Modbus bus", func() error { return masters[i%2].Read(uint16(100*i), 3) })
	}
	for _, a := range []*lab.Agent{consumer, owner} {
		if status, err := a.Client().Status(t.Context()); err != nil || strings.Contains(strings.Join(status.Problems, "\n"), "Modbus") {
			t.Errorf("problems on %s = %q, %v; want none about Modbus", a.Name, status.Problems, err)
		}
	}
}

// wantInvited runs the join command from the hub's invitation on host, and checks that it receives the cluster
// secret.
func wantInvited(t *testing.T, hub *lab.Agent, secret, program string, host *lab.Host) {
	t.Helper()
	_, command, _ := strings.Cut(hub.MustRun("invite"), "  serialspan ")
	command, _, _ = strings.Cut(command, "\n")
	dir := t.TempDir()
	if out, err := host.Command(t.Context(), program, append(strings.Fields(command), "--dir", dir)...).CombinedOutput(); err != nil {
		t.Fatalf("serialspan %s: %v\n%s", command, err, out)
	}
	want, _ := os.ReadFile(secret)
	if have, err := os.ReadFile(filepath.Join(dir, "cluster.secret")); err != nil || string(have) != string(want) {
		t.Errorf("the invited host's secret differs from the hub's (read error: %v)", err)
	}
}
