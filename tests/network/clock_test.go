package network

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/tests/internal/clock"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/internal/traffic"
	"github.com/serialspan/serialspan/tests/wait"
)

const year = 365 * 24 * time.Hour

// afterStep is how long the test keeps exchanging data after a clock jump.
const afterStep = 10 * time.Second

// clockedAgent is an agent on the loopback interface whose wall clock the test controls.
type clockedAgent struct {
	*clock.Process
	*client.Client

	name, dir string
	id        identity.NodeID
	listen    string
	config    string
	host      *lab.Host
	cmd       *exec.Cmd // nil after kill
}

// port returns the agent's UDP port.
func (a *clockedAgent) port() uint16 { return netip.MustParseAddrPort(a.listen).Port() }

// on runs f in the host's network namespace, or in the current one if host is nil.
func on(host *lab.Host, f func() error) error {
	if host == nil {
		return f()
	}
	return host.Do(f)
}

// startClocked starts an agent whose clock is shifted by offset, and waits until its control socket responds. If
// host is nil, the agent runs in the current network namespace.
func startClocked(t *testing.T, host *lab.Host, name, secretFile string, offset time.Duration, more lab.Settings) *clockedAgent {
	t.Helper()
	dir, err := os.MkdirTemp("", "sspclock") // t.TempDir may be too long for a socket path
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })

	socket, config := filepath.Join(dir, "agent.sock"), filepath.Join(dir, "serialspan.yaml")
	a := &clockedAgent{name: name, dir: dir, config: config, host: host}
	text := lab.AgentConfig(t, name, lab.Settings{
		"node":    lab.Settings{"name": name, "state_dir": filepath.Join(dir, "state")},
		"cluster": lab.Settings{"secret_file": secretFile},
		"mesh":    lab.Settings{"listen": "127.0.0.1:0"},
		"control": lab.Settings{"socket": socket, "link_dirs": []string{dir}},
	}, more)
	if err := os.WriteFile(config, text, 0o600); err != nil {
		t.Fatal(err)
	}

	a.Client = client.New(client.Config{Socket: socket})
	a.start(t, offset)
	a.ready(t)
	t.Cleanup(func() {
		if a.cmd == nil {
			return
		}
		_ = a.cmd.Process.Signal(unix.SIGTERM)
		if err := a.cmd.Wait(); err != nil {
			t.Errorf("agent %s: %v", a.name, err)
		}
	})
	return a
}

// ready waits for the control socket to answer.
func (a *clockedAgent) ready(t *testing.T) {
	t.Helper()
	wait.For(t, "the control socket of "+a.name, func() error {
		status, err := a.Status(t.Context())
		a.id, a.listen = status.ID, status.Listen
		return err
	})
}

// start starts the agent with its clock shifted by offset.
func (a *clockedAgent) start(t *testing.T, offset time.Duration) {
	t.Helper()
	cmd := exec.Command(lab.Program(t), "agent", "--config", a.config)
	output := &lab.Buffer{}
	cmd.Stdout, cmd.Stderr = output, output

	err := on(a.host, func() (err error) {
		a.Process, err = clock.Start(cmd, offset)
		return err
	})
	if errors.Is(err, errors.ErrUnsupported) {
		lab.Skip(t, err.Error())
	}
	if err != nil {
		t.Fatal(err)
	}

	a.cmd = cmd
	t.Cleanup(func() {
		if text := output.String(); t.Failed() {
			t.Logf("log of agent %s:\n%s", a.name, text[max(0, len(text)-16<<10):])
		}
	})
}

// kill kills the agent to simulate a power failure.
func (a *clockedAgent) kill(t *testing.T) {
	t.Helper()
	if err := a.cmd.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	_ = a.cmd.Wait() // always reports the kill
	a.cmd = nil
}

// TestClocks checks that agents do not depend on the wall clock. The owner's clock is set to 2016, the consumer's
// to 2100, and a third member has the real time. The consumer must find and use the device, and its session must
// survive when the clocks jump 10 years forward or 20 years back. After the jump back, the two agents must still
// be able to complete a WireGuard handshake.
func TestClocks(t *testing.T) {
	t.Parallel()
	secret, device := lab.NewSecret(t), lab.NewTTY(t)
	var host *lab.Host // network namespace for all agents; nil without root
	var seen *wireguard
	if os.Geteuid() == 0 {
		host = lab.NewNetwork(t, "house").Host("house")
		seen = watchWireGuard(t, host)
	}

	until := func(y int) time.Duration {
		return time.Until(time.Date(y, 1, 1, 0, 0, 0, 0, time.UTC)).Truncate(time.Second)
	}
	in2016, in2100 := until(2016), until(2100)
	third := startClocked(t, host, "third", secret, 0, nil)
	join := lab.Settings{"join": []string{third.listen}}
	rule := lab.Settings{"match": lab.Settings{"path": device.Path}, "name": "garage-stick", "hold": "60s"}
	edge := startClocked(t, host, "edge", secret, in2016, lab.Settings{
		"cluster": join, "devices": lab.Settings{"publish": "listed", "rules": []lab.Settings{rule}},
	})
	consumer := startClocked(t, host, "consumer", secret, in2100, lab.Settings{"cluster": join})

	took := observe.WaitDeviceState(t, consumer.Client, "garage-stick", client.DeviceAvailable)
	t.Logf("device of 2016 seen in 2100 after %v", took.Round(time.Millisecond))
	if took > 15*time.Second { // must beat the 30 s registry sync, which would hide a dropped message
		t.Errorf("the consumer saw the device after %v, want at most 15s", took)
	}
	for _, a := range []*clockedAgent{third, edge, consumer} {
		waitAlive(t, a, 3)
	}

	link := filepath.Join(consumer.dir, "stick")
	if _, err := consumer.Attach(t.Context(), client.AttachmentSpec{Device: "garage-stick", PTY: client.File{Link: link}}); err != nil {
		t.Fatal(err)
	}
	app := lab.OpenTTY(t, link)
	observe.WaitAttachment(t, consumer.Client, link, client.AttachmentConnected)
	lab.Exchange(t, app, device, 64<<10)
	session := observe.SessionOf(t, consumer.Client, "garage-stick").ID

	step := func(t *testing.T, a *clockedAgent, offset time.Duration) {
		t.Helper()
		if err := a.Step(offset); err != nil {
			t.Fatal(err)
		}
		trips, worst := traffic.Talk(t, app, device, afterStep)
		t.Logf("%d round trips in %v, the longest took %v", trips, afterStep, worst.Round(time.Millisecond))
		if now := observe.SessionOf(t, consumer.Client, "garage-stick").ID; now != session {
			t.Errorf("session ID after the clock jump = %s, want %s", now, session)
		}
	}

	t.Run("edge forward 10 years", func(t *testing.T) { step(t, edge, in2016+10*year) })
	t.Run("consumer forward 10 years", func(t *testing.T) { step(t, consumer, in2100+10*year) })

	// WireGuard rejects a handshake whose timestamp is older than the last one from the same key. A jump back
	// therefore only affects an agent that has initiated a handshake before. Both must have done so, or the other
	// one could initiate all handshakes and hide the problem.
	again := func(t *testing.T) { // reopens the PTY, which may have been hung up while packets were dropped
		t.Helper()
		_ = app.Close()
		observe.WaitAttachment(t, consumer.Client, link, client.AttachmentReady)
		app = lab.OpenTTY(t, link)
		observe.WaitAttachment(t, consumer.Client, link, client.AttachmentConnected)
		session = observe.SessionOf(t, consumer.Client, "garage-stick").ID
		traffic.Talk(t, app, device, 0)
	}

	back := t.Run("both back 20 years, the next 10 s", func(t *testing.T) {
		lab.NeedRoot(t)
		makeBothInitiate(t, host, edge, consumer, seen)
		again(t)
		// Go back to before the first handshake, not just the most recent one.
		if err := consumer.Step(in2100 - 10*year); err != nil {
			t.Fatal(err)
		}
		step(t, edge, in2016-10*year)
	})

	t.Run("both back 20 years, the next handshake", func(t *testing.T) {
		lab.NeedRoot(t)
		if !back {
			t.Skip("the clocks were not set back")
		}
		makeHandshake(t, host, edge, consumer, seen)
		again(t)
	})
}

// waitAlive waits until the agent sees the given number of live members. It times out before the periodic member
// sync, which would hide a dropped message.
func waitAlive(t *testing.T, a *clockedAgent, members int) {
	t.Helper()
	wait.Within(t, a.name+" to see all members", 15*time.Second, func() error {
		status, err := a.Status(t.Context())
		if err == nil && status.Members != members {
			err = errors.New(strconv.Itoa(status.Members) + " members")
		}
		return err
	})
}

// WireGuard message types, as the first four bytes of a datagram. See section 5.4 of the WireGuard paper.
const (
	messageInitiation = 0x01000000
	messageResponse   = 0x02000000
	messageData       = 0x04000000
)

// makeBothInitiate makes sure that each agent has initiated a WireGuard handshake with the other. The one with the
// smaller NodeID does so at startup. To force the other, its incoming WireGuard messages are dropped, while probes
// still pass. After 15 s without a response it asks its peer for a handshake, and 2 s later initiates one itself.
func makeBothInitiate(t *testing.T, host *lab.Host, a, b *clockedAgent, seen *wireguard) {
	t.Helper()
	smaller, larger := a, b
	if b.id.Compare(a.id) < 0 {
		smaller, larger = b, a
	}
	if seen.count(messageInitiation, smaller, larger) == 0 {
		t.Fatal("the smaller NodeID has initiated no handshake")
	}

	restore := dropWireGuard(t, host, smaller, larger, messageInitiation, messageData)
	// Time out before WireGuard's regular rekey after two minutes.
	took := wait.Within(t, "the larger NodeID to initiate a handshake", 40*time.Second, func() error {
		if seen.count(messageInitiation, larger, smaller) == 0 {
			return errors.New("no initiation was captured")
		}
		return nil
	})
	restore()
	t.Logf("the larger NodeID, %s, initiated a handshake after %v", larger.name, took.Round(10*time.Millisecond))
}

// makeHandshake drops WireGuard data between two agents until one of them responds to a new handshake.
func makeHandshake(t *testing.T, host *lab.Host, a, b *clockedAgent, seen *wireguard) {
	t.Helper()
	answers := func() int { return seen.count(messageResponse, a, b) + seen.count(messageResponse, b, a) }
	before := answers()
	restoreThere, restoreBack := dropWireGuard(t, host, a, b, messageData), dropWireGuard(t, host, b, a, messageData)
	// Time out before WireGuard's regular rekey after two minutes.
	took := wait.Within(t, "a handshake", 60*time.Second, func() error {
		if answers() == before {
			return errors.New("no handshake response was captured")
		}
		return nil
	})
	restoreThere()
	restoreBack()
	t.Logf("a handshake was answered after %v", took.Round(10*time.Millisecond))
}

// dropWireGuard drops the given types of WireGuard message from one agent to another, until the returned function is
// called.
func dropWireGuard(t *testing.T, host *lab.Host, from, to *clockedAgent, kinds ...uint32) (restore func()) {
	t.Helper()
	lab.NeedTools(t, "nft")
	nft := func(script string) {
		t.Helper()
		cmd := host.Command(t.Context(), "nft", "-f", "-")
		cmd.Stdin = strings.NewReader(script)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("nft: %v\n%s", err, out)
		}
	}

	table := fmt.Sprintf("inet deaf%d", to.port())
	script := "table " + table + " {\nchain input {\ntype filter hook input priority 0\n"
	for _, kind := range kinds {
		script += fmt.Sprintf("udp sport %d udp dport %d @th,64,32 %#x drop\n", from.port(), to.port(), kind)
	}
	nft(script + "}\n}\n")
	return func() { nft("delete table " + table + "\n") }
}

// wireguard counts WireGuard messages on a loopback interface.
type wireguard struct {
	mu   sync.Mutex
	seen map[wireguardMessage]int
}

// wireguardMessage identifies a message by its type and UDP ports.
type wireguardMessage struct {
	kind     uint32
	from, to uint16
}

// count returns the number of messages of the given type that one agent has sent to another.
func (w *wireguard) count(kind uint32, from, to *clockedAgent) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.seen[wireguardMessage{kind, from.port(), to.port()}]
}

// watchWireGuard counts messages on the host's loopback until the test ends.
func watchWireGuard(t *testing.T, host *lab.Host) *wireguard {
	t.Helper()
	const ip = 0x0008 // ETH_P_IP in network byte order
	var file *os.File
	err := host.Do(func() error {
		loopback, err := net.InterfaceByName("lo")
		if err != nil {
			return err
		}
		fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, ip)
		if err != nil {
			return err
		}
		file = os.NewFile(uintptr(fd), "loopback")
		return unix.Bind(fd, &unix.SockaddrLinklayer{Protocol: ip, Ifindex: loopback.Index})
	})
	if err != nil {
		t.Fatalf("watch the loopback: %v", err)
	}

	w := &wireguard{seen: map[wireguardMessage]int{}}
	var reading sync.WaitGroup
	reading.Go(func() {
		for buffer := make([]byte, 2048); ; {
			n, err := file.Read(buffer)
			if err != nil {
				return
			}
			if m, ok := wireguardOf(buffer[:n]); ok {
				w.mu.Lock()
				w.seen[m]++
				w.mu.Unlock()
			}
		}
	})
	t.Cleanup(func() {
		_ = file.Close()
		reading.Wait()
	})
	return w
}

// wireguardOf extracts the ports and the WireGuard message type from an IPv4 UDP packet.
func wireguardOf(packet []byte) (wireguardMessage, bool) {
	const udp, headers = 17, 20 + 8
	if len(packet) < headers+4 || packet[0] != 0x45 || packet[9] != udp {
		return wireguardMessage{}, false
	}
	return wireguardMessage{
		kind: binary.BigEndian.Uint32(packet[headers:]),
		from: binary.BigEndian.Uint16(packet[20:]), to: binary.BigEndian.Uint16(packet[22:]),
	}, true
}
