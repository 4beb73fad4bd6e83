package platforms

import (
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"go.bug.st/serial"
	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/mdns"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestPortable builds the portable code for Windows and macOS on Linux, and tests it against a native Linux agent.
func TestPortable(t *testing.T) {
	t.Parallel()
	lab.NeedTools(t, lab.SystemPython)
	program := lab.Built(t, "serialspan-portable", func(path string) *exec.Cmd {
		return lab.Go(t, "build", "-tags", "portable", "-o", path, "./cmd/serialspan")
	})

	t.Run("owner", func(t *testing.T) { t.Parallel(); portableOwner(t, program) })
	t.Run("consumer", func(t *testing.T) { t.Parallel(); portableConsumer(t, program) })
	t.Run("demo", func(t *testing.T) {
		t.Parallel()
		out, err := exec.CommandContext(t.Context(), program, "demo", "--outage", "--once").CombinedOutput()
		if err != nil || !strings.Contains(string(out), observe.DemoByTCP) || strings.Contains(string(out), "PTY") {
			t.Errorf("want a round trip by TCP and no PTY: %v\n%s", err, out)
		}
	})
	t.Run("two agents", func(t *testing.T) { // the same script that CI runs on macOS
		t.Parallel()
		host := lab.NewNetwork(t, "mac").Host("mac")
		if out, err := host.Command(t.Context(), lab.SystemPython, "../clients/two_agents.py", program).CombinedOutput(); err != nil {
			t.Errorf("run two_agents.py: %v\n%s", err, out)
		}
	})
}

func echoUART(e lab.UARTEvent) []byte { return []byte(e.Bytes) }

// portableOwner runs the portable build as the owner of a UART. The consumer joins through the owner's second
// address from behind a NAT, which drops responses sent from the first address.
func portableOwner(t *testing.T, program string) {
	network, secret := lab.NewNetwork(t, "owner"), lab.NewSecret(t)
	host, second := network.Host("owner"), netip.MustParsePrefix("10.94.0.7/32")
	if out, err := host.Command(t.Context(), "ip", "address", "add", second.String(), "dev", "lo").CombinedOutput(); err != nil {
		t.Fatalf("add an address: %v: %s", err, out)
	}
	network.Route(second, host)
	site := network.AddSite(t, "consumer", lab.Symmetric)

	uart := lab.NewUART(t, unix.TIOCM_CTS, echoUART)
	devices := lab.Device("meter", uart.Path)
	devices["rules"].([]lab.Settings)[0]["hold"] = "5m"
	owner := lab.StartAgentWith(t, lab.AgentOptions{Program: program, Host: host, UARTs: []*lab.UART{uart}}, "owner", secret, lab.Settings{"devices": devices})
	consumer := lab.StartAgent(t, site, "consumer", secret, lab.Settings{"cluster": lab.Settings{"join": []string{second.Addr().String()}}})
	consumer.WaitDevice("meter")

	port, err := consumer.Client().OpenPort(t.Context(), "meter", client.PortOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer port.Close()
	defer time.AfterFunc(2*time.Minute, func() { _ = port.Close() }).Stop() // unblocks a read that hangs
	mode := &serial.Mode{BaudRate: 250000, DataBits: 7, Parity: serial.EvenParity}
	if err := errors.Join(port.SetMode(mode), port.SetDTR(true), port.SetRTS(false)); err != nil {
		t.Fatal(err)
	}

	mend := network.Cut(t, host, lab.Drop)
	const text = "written during an outage"
	_, err = port.Write([]byte(text))
	lab.Pass(t, 2*time.Second)
	mend()
	echo := make([]byte, len(text))
	if _, failed := io.ReadFull(port, echo); errors.Join(err, failed) != nil || string(echo) != text {
		t.Fatalf("echo = %q (write: %v, read: %v), want %q", echo, err, failed, text)
	}
	for _, e := range uart.History() {
		if e.Bytes != "" && (e.Line.String() != "250000e71" || e.Modem != line.DTR) {
			t.Errorf("the UART sent %q at %v with %v, want 250000e71 and only DTR", e.Bytes, e.Line, e.Modem)
		}
	}

	wait.For(t, "CTS", func() error {
		inputs, err := port.GetModemStatusBits()
		if err == nil && *inputs != (serial.ModemStatusBits{CTS: true}) {
			err = fmt.Errorf("the inputs are %+v", *inputs)
		}
		return err
	})
	wantRefusal(t, owner, "only a Linux host can replug a stick; power-cycle it manually", "replug", "meter")
}

// portableConsumer runs the portable build as a consumer. It must find the owner by multicast, serve pyserial,
// refuse Linux-only features and respond to mDNS.
func portableConsumer(t *testing.T, program string) {
	network, secret := lab.NewLink(t, "owner", "consumer"), lab.NewSecret(t)
	stick, lan := lab.NewUART(t, 0, echoUART), lab.Settings{"lan": true}
	lab.StartAgentWith(t, lab.AgentOptions{Host: network.Host("owner"), UARTs: []*lab.UART{stick}}, "owner", secret, lab.Settings{"mesh": lan, "devices": lab.Device("esp", stick.Path)})
	devices := lab.Device("bus", lab.NewTTY(t).Path)
	devices["rules"].([]lab.Settings)[0]["rs485"] = true
	consumer := lab.StartAgentBy(t, program, network.Host("consumer"), "consumer", secret, lab.Settings{
		"mesh": lan, "devices": devices, "esphome": lab.Settings{"devices": []string{"esp"}},
		"attachments": []lab.Settings{{"device": "esp", "pty": lab.Settings{"link": "/run/esp"}}},
	})
	consumer.WaitDevice("esp")

	said := consumer.MustRun("attach", "esp")
	url := regexp.MustCompile(`^attached esp at (rfc2217://127\.0\.0\.1:[1-9]\d*)\n$`).FindStringSubmatch(said)
	if url == nil {
		t.Fatalf("attach printed %q, want an rfc2217:// URL on 127.0.0.1", said)
	}

	consumer.Stop()
	consumer.Start()
	consumer.WaitControl()
	consumer.WaitDevice("esp")
	again, err := exec.Command(program, "--socket", consumer.Socket(), "attach", "esp").CombinedOutput()
	if err != nil || !strings.HasPrefix(string(again), said) || !strings.Contains(string(again), "Any user on this host can connect to it") {
		t.Errorf("after a restart attach says %q, %v; want %q and who can reach it", again, err, said)
	}
	if out, err := consumer.Host().Command(t.Context(), lab.SystemPython, "../clients/pyserial.py", url[1]+"?timeout=30", "1000", "115200", "460800").CombinedOutput(); err != nil {
		t.Errorf("pyserial: %v\n%s", err, out)
	}

	path := filepath.Join(consumer.Dir, "esp")
	wantRefusal(t, consumer, "a PTY needs Linux; attach it with rfc2217", "attach", "esp", "--pty", path)
	wantRefusal(t, consumer, "a virtual USB stick needs Linux; attach it with rfc2217", "attach", "esp", "--usb")
	wantRefusal(t, consumer, "a UNIX socket needs Linux; attach it with tcp", "attach", "esp", "--unix", path)
	wantRefusal(t, consumer, "mode and group apply only to a PTY", "attach", "esp", "--mode", "0600")
	wantRefusal(t, consumer, `run "serialspan attach esp"`, "run", "esp", "--", "true")
	wantRefusal(t, consumer, "use an adapter that switches direction automatically", "signal", "bus", "dtr=on")
	wait.For(t, "the refused settings in status", func() error {
		status, err := consumer.Client().Status(t.Context())
		if all := strings.Join(status.Problems, "\n"); !strings.Contains(all, "a PTY needs Linux") || !strings.Contains(all, "RS-485") {
			return fmt.Errorf("status has %q, %v", all, err)
		}
		return nil
	})

	wait.For(t, "an answer by mDNS", func() error {
		return network.Host("owner").Do(func() error {
			found, err := mdns.Browse(t.Context(), "_esphomelib._tcp")
			if len(found) != 1 || found[0].Address != consumer.Host().Addr {
				return fmt.Errorf("found %+v, %v", found, err)
			}
			return nil
		})
	})
}

// wantRefusal checks that a command fails and that its output contains text.
func wantRefusal(t *testing.T, agent *lab.Agent, text string, args ...string) {
	t.Helper()
	out, err := exec.Command(agent.Program, append([]string{"--socket", agent.Socket()}, args...)...).CombinedOutput()
	if t.Logf("serialspan %s\n%s", strings.Join(args, " "), out); err == nil || !strings.Contains(string(out), text) {
		t.Errorf("serialspan %q returned %v, want a failure containing %q", args, err, text)
	}
}
