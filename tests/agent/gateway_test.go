package agent

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/net/dns/dnsmessage"
	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/mdns"
	"github.com/serialspan/serialspan/tests/internal/daemons"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/nodejs"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/internal/releases"
	"github.com/serialspan/serialspan/tests/internal/zwavetest"
	"github.com/serialspan/serialspan/tests/wait"
)

// waitStatusSays waits until the agent reports a problem that contains text.
func waitStatusSays(t *testing.T, agent *lab.Agent, text string) {
	t.Helper()
	wait.For(t, "status to say "+text, func() error {
		status, err := agent.Client().Status(t.Context())
		if all := strings.Join(status.Problems, "\n"); !strings.Contains(all, text) {
			return fmt.Errorf("it has %q, %v", all, err)
		}
		return nil
	})
}

// TestZWaveBehindGateway runs Z-Wave JS against a stick behind a real ser2net. The session must survive ser2net's
// idle timeout and its restart.
//
//	zwave_driver.cjs ─ PTY ─ agent consumer ═══ agent edge ─ TCP ─ ser2net ─ PTY ─ zwave_stick.cjs
func TestZWaveBehindGateway(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	lab.NeedTools(t, "node", "npm", "ser2net")
	modules, network, secret := nodejs.Modules(t), lab.NewNetwork(t, "gateway", "edge", "consumer"), lab.NewSecret(t)
	box := network.Host("gateway")
	stick := zwavetest.StartStick(t, box, modules, 5555)
	kill := daemons.StartGateway(t, box, "tcp,23", stick.Path, 2)

	rule := lab.Settings{"connect": fmt.Sprintf("tcp://%s:23", box.Addr), "name": "zwave", "kind": "zwave", "hold": "2m"}
	edge := lab.StartAgent(t, network.Host("edge"), "edge", secret, lab.Settings{"devices": lab.Settings{"publish": "listed", "rules": []lab.Settings{rule}}})
	consumer := lab.StartAgent(t, network.Host("consumer"), "consumer", secret, lab.Settings{"cluster": lab.Settings{"join": []string{edge.Host().Addr.String()}}})
	consumer.WaitDevice("zwave")
	link := filepath.Join(consumer.Dir, "zwave")
	consumer.MustRun("attach", "zwave", "--pty", link)

	driver, written := zwavetest.StartDriver(t, consumer.Host(), modules, link, -1), 0
	write := func(times int) {
		for range times {
			written++
			driver.Ask(t, []string{"off", "on"}[written%2])
		}
		wait.For(t, fmt.Sprint(written, " writes"), func() error {
			if strings.Count(driver.Output.String(), "write ") < written {
				return fmt.Errorf("%w; driver output: %s", driver.Alive(), driver.Output)
			}
			return nil
		})
	}
	write(50)

	before := observe.SessionOf(t, consumer.Client(), "zwave")
	waitGap := func(what string) {
		wait.For(t, what, func() error {
			if now := observe.SessionOf(t, consumer.Client(), "zwave"); now.Gaps > before.Gaps {
				before.Gaps = now.Gaps
				return nil
			}
			return errors.New("no gap is counted")
		})
	}
	waitGap("the idle close")
	write(5)

	kill()
	waitStatusSays(t, edge, "the gateway refused the connection")
	before.Gaps = observe.SessionOf(t, consumer.Client(), "zwave").Gaps
	daemons.StartGateway(t, box, "tcp,23", stick.Path, 2)
	waitGap("the dial after the restart")
	write(5)
	if after := observe.SessionOf(t, consumer.Client(), "zwave"); after.ID != before.ID {
		t.Errorf("the session changed from %+v to %+v", before, after)
	}

	driver.Stop(t)
	if got := zwavetest.DriverResult(t, driver.Output.String()); got.InterviewStage != "Complete" || got.Writes != written {
		t.Errorf("the driver says %+v; want a complete interview and %d writes", got, written)
	}
}

// TestGatewayByCommand publishes an RFC 2217 ser2net gateway at the address that `ports` suggests, and uses it
// from the oldest release under test.
func TestGatewayByCommand(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	lab.NeedTools(t, "ser2net")
	network, secret, tty := lab.NewNetwork(t, "edge", "consumer"), lab.NewSecret(t), lab.NewTTY(t)
	host := network.Host("edge")
	daemons.StartGateway(t, host, "telnet(rfc2217),tcp,4001", tty.Path, 0)
	daemons.Announce(t, host, mdns.Service{Type: "_iostream._tcp", Name: "boiler", Host: "nport", Port: 4001, Text: []string{"gensiostack=telnet(rfc2217),tcp"}})
	edge := lab.StartAgent(t, host, "edge", secret, lab.Settings{"mesh": lab.Settings{"lan": true}, "devices": lab.Settings{"publish": "listed"}})
	old := lab.StartAgentBy(t, releases.NewestProgram(t), network.Host("consumer"), "consumer", secret, lab.Settings{"cluster": lab.Settings{"join": []string{host.Addr.String()}}})

	answerToGroup(t, host)

	const address = "rfc2217://nport.local:4001"
	wait.For(t, "the gateway in ports", func() error {
		if out := edge.MustRun("ports"); !strings.Contains(out, address) || !strings.Contains(out, "tcp://slzb.local:6638") {
			return errors.New(out)
		}
		return nil
	})
	if devices, err := edge.Client().Devices(t.Context()); len(devices) > 0 || err != nil {
		t.Errorf("devices before publish = %+v, %v; want none", devices, err)
	}

	edge.MustRun("publish", address, "--name", "boiler", "--line", "9600n82")
	edge.Kill()
	edge.Start()
	edge.WaitControl()
	edge.WaitDevice("boiler")
	old.WaitDevice("boiler")

	link := filepath.Join(old.Dir, "boiler")
	old.MustRun("attach", "boiler", "--pty", link, "--line", "19200n82")
	app := lab.OpenTTY(t, link)
	old.WaitAttachment(link, client.AttachmentConnected)
	lab.Exchange(t, app, tty, 64<<10)

	far, err := os.OpenFile(tty.Path, os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer far.Close()
	if got, err := unix.IoctlGetTermios(int(far.Fd()), unix.TCGETS2); err != nil || got.Ospeed != 19200 || got.Cflag&unix.CSTOPB == 0 {
		t.Errorf("the gateway's tty has %+v, %v; want 19200n82", got, err)
	}

	edge.MustRun("attach", "boiler", "--tcp", ":6639", "--expose")
	if out, err := edge.Run("publish", fmt.Sprintf("tcp://%s:6639", host.Addr)); err == nil || !strings.Contains(out+err.Error(), "loop") {
		t.Errorf("publishing the agent's own attachment returned %v, want an error about a loop:\n%s", err, out)
	}
	edge.MustRun("publish", "tcp://127.0.0.1:4001", "--name", "second") // ser2net accepts only one client
	waitStatusSays(t, edge, "device second at tcp://127.0.0.1:4001: the gateway accepted, then closed")
	edge.MustRun("publish", "tcp://10.91.1.99:23", "--name", "absent") // an unused address in edge's subnet
	waitStatusSays(t, edge, "device absent at tcp://10.91.1.99:23: no route")
}

// TestConsoleSocket publishes a UNIX socket, and sends it a break, which it cannot carry.
func TestConsoleSocket(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	host, tty := lab.NewNetwork(t, "server").Host("server"), lab.NewTTY(t)
	agent := lab.StartAgent(t, host, "server", lab.NewSecret(t), lab.Settings{"devices": lab.Device("pty", tty.Path)})
	path := filepath.Join(agent.Dir, "vm.sock")
	listener, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()

	agent.MustRun("publish", "unix:"+path, "--name", "vm")
	vm, err := listener.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer vm.Close()

	link := filepath.Join(agent.Dir, "vm")
	agent.MustRun("attach", "vm", "--pty", link)
	app := lab.OpenTTY(t, link)
	agent.WaitAttachment(link, client.AttachmentConnected)
	lab.Exchange(t, app, vm, 64<<10)

	// Both devices first confirm the RFC 2217 "break on" request. The socket cannot send a break and then reports
	// "off", while the PTY stays "on".
	const breakOn, askBreak, on, off = "\xff\xfb\x2c\xff\xfa\x2c\x05\x05\xff\xf0", "\xff\xfa\x2c\x05\x04\xff\xf0", "\x2c\x69\x05", "\x2c\x69\x06"
	for i, device := range []string{"vm", "pty"} {
		address := fmt.Sprint("127.0.0.1:", 4100+i)
		agent.MustRun("attach", device, "--rfc2217", address, "--take")
		var conn net.Conn
		if err := host.Do(func() (err error) { conn, err = net.Dial("tcp", address); return err }); err != nil {
			t.Fatal(err)
		}
		defer conn.Close()

		_ = conn.SetDeadline(time.Now().Add(wait.Limit))
		_, _ = io.WriteString(conn, breakOn)
		readUntilText(t, conn, on)
		if device == "vm" {
			readUntilText(t, conn, off)
			continue
		}

		_, _ = io.WriteString(conn, "behind the break")
		_ = tty.SetDeadline(time.Now().Add(wait.Limit))
		readUntilText(t, tty, "behind the break")
		_, _ = io.WriteString(conn, askBreak)
		readUntilText(t, conn, on)
	}
}

// readUntilText reads until it has received text.
func readUntilText(t *testing.T, from io.Reader, text string) {
	t.Helper()
	for got, b := "", make([]byte, 1); !strings.HasSuffix(got, text); got += string(b) {
		if _, err := from.Read(b); err != nil {
			t.Fatalf("read %q, then %v; want %q", got, err, text)
		}
	}
}

// answerToGroup simulates a Zigbee gateway that sends its mDNS responses to the multicast group, as Node.js
// responders do.
func answerToGroup(t *testing.T, host *lab.Host) {
	group := &net.UDPAddr{IP: net.IPv4(224, 0, 0, 251), Port: 5353}
	var conn *net.UDPConn
	if err := host.Do(func() error {
		socket, err := net.ListenPacket("udp4", group.String()) // the agent's own socket joins the group
		conn, _ = socket.(*net.UDPConn)
		return err
	}); err != nil {
		t.Fatal(err)
	}

	record := func(name string, body dnsmessage.ResourceBody) dnsmessage.Resource {
		return dnsmessage.Resource{Header: dnsmessage.ResourceHeader{Name: dnsmessage.MustNewName(name), Class: dnsmessage.ClassINET, TTL: 120}, Body: body}
	}
	answer, err := (&dnsmessage.Message{Header: dnsmessage.Header{Response: true}, Answers: []dnsmessage.Resource{
		record("_slzb-06._tcp.local.", &dnsmessage.PTRResource{PTR: dnsmessage.MustNewName("radio._slzb-06._tcp.local.")}),
		record("radio._slzb-06._tcp.local.", &dnsmessage.SRVResource{Port: 6638, Target: dnsmessage.MustNewName("slzb.local.")}),
		record("slzb.local.", &dnsmessage.AResource{A: host.Addr.As4()}),
	}}).Pack()
	if err != nil {
		t.Fatal(err)
	}

	ended := make(chan struct{})
	t.Cleanup(func() { _ = conn.Close(); <-ended })
	go func() {
		defer close(ended)
		for buf := make([]byte, 1500); ; {
			_, from, err := conn.ReadFromUDP(buf)
			if err != nil {
				return
			}
			if from.Port != group.Port {
				_, _ = conn.WriteToUDP(answer, group)
			}
		}
	}()
}
