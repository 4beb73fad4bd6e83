package cable

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/tests/internal/cable"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/wait"
)

const cableDevice = "far"

// cableConfig holds the binaries and settings that all histories share.
type cableConfig struct {
	serialspan, program, secret string
	device                      func(lab.UARTEvent) []byte // simulates the device behind each UART; silent by default
}

func newCableConfig(t *testing.T) *cableConfig {
	k := &cableConfig{serialspan: lab.Program(t), program: cableProgram(t), device: func(lab.UARTEvent) []byte { return nil }}
	if revision := os.Getenv("SERIALSPAN_CABLE_REVISION"); revision != "" {
		k.serialspan = lab.ProgramOf(t, revision)
	}
	k.secret = lab.NewSecretBy(t, k.serialspan)
	return k
}

// cableLab is a cableFixture with two agents on two hosts. Each history gets its own.
//
//	program ─ way ─ consumer ═══ router ═══ owner ─ lab.UART
type cableLab struct {
	t        *testing.T
	cfg      *cableConfig
	way      cable.Way
	owner    *lab.Agent
	consumer cableConsumer
	path     string // a link to the UART that is plugged in

	uarts   []*lab.UART // the initial UART, plus one for each replug
	plugged int
	isStale bool // the owner may keep a session that lingers, or that of a program or an agent that was killed
}

// newCableLab returns a fixture whose hosts are network namespaces.
func newCableLab(t *testing.T, cfg *cableConfig, way cable.Way, h cable.History) (*cableLab, *cableHost) {
	network := lab.NewNetwork(t, "owner", "consumer")
	l := startCableOwner(t, cfg, way, h, network.Host("owner"), lab.Settings{})
	host := startCableHost(t, cfg, way, network, !h.Has("root"))
	// These faults follow a write so closely that the default would hang the program up for a byte in doubt. The model
	// describes a port that stays open.
	losesBytes := func(b cable.Burst) bool {
		return b[0].Verb == "replug" || (b[0].Verb == "kill" && b[0].Argument == "owner")
	}
	if slices.ContainsFunc(h, losesBytes) {
		host.options = []string{"--hangup", "outage"}
	}
	l.connect(host)
	return l, host
}

// startCableOwner starts only the owner. Call connect to add the consumer.
func startCableOwner(t *testing.T, cfg *cableConfig, way cable.Way, h cable.History, host *lab.Host, mesh lab.Settings) *cableLab {
	l := &cableLab{t: t, cfg: cfg, way: way, path: filepath.Join(t.TempDir(), "tty")}
	for _, b := range slices.Concat(cable.NewHistory("replug"), h) {
		if b[0].Verb == "replug" {
			uart := lab.NewUART(t, unix.TIOCM_CD, cfg.device)
			uart.RoundBy(cable.CP2102N)
			l.uarts = append(l.uarts, uart)
		}
	}
	l.plug()

	rule := lab.Settings{"match": lab.Settings{"path": l.path}, "name": cableDevice, "line": cable.FirstLine().String(), "hold": "5m"}
	if h.Has("blackout") {
		rule["hold"] = "8s"
	}
	if h.Has("other") {
		rule["busy"] = "share"
	}
	options := lab.AgentOptions{Program: cfg.serialspan, Host: host, UARTs: l.uarts, AsUnit: !h.Has("root")}
	l.owner = lab.StartAgentWith(t, options, "owner", cfg.secret, lab.Settings{"mesh": mesh, "devices": lab.Settings{"rules": []lab.Settings{rule}}})
	return l
}

func (l *cableLab) connect(consumer cableConsumer) {
	l.consumer = consumer
	l.awaitDevice()
	consumer.attach()
}

func (l *cableLab) uart() *lab.UART { return l.uarts[l.plugged] }

func (l *cableLab) plug() {
	if err := os.Symlink(l.uart().Path, l.path); err != nil {
		l.t.Fatal(err)
	}
}

// awaitDevice waits until the consumer reaches the owner, and finds the device there.
func (l *cableLab) awaitDevice() {
	wait.For(l.t, "the device", func() error {
		r, err := l.consumer.Client().Resolve(l.t.Context(), cableDevice)
		if err == nil && r.Device.State != client.DeviceAvailable && r.Device.State != client.DeviceInUse {
			err = fmt.Errorf("it is %s", r.Device.State)
		}
		if err == nil {
			_, err = l.consumer.Client().Ping(l.t.Context(), "owner")
		}
		return err
	})
}

func (l *cableLab) start() (net.Conn, func() error) { return l.consumer.start() }

func (l *cableLab) far() (seen cable.Trace, inForce line.Settings, isBreaking bool) {
	for _, uart := range l.uarts {
		for _, e := range uart.History() {
			for _, b := range []byte(e.Bytes) {
				seen = append(seen, cable.Byte(b, e.Line))
			}
			if e.Changed != 0 {
				seen = append(seen, cable.Edge(e.Modem))
			}
			if e.Break {
				seen = append(seen, cable.Break())
			}
		}
	}
	inForce, isBreaking = l.uart().State()
	return seen, inForce, isBreaking
}

func (l *cableLab) checkIdle(m *cable.Model) error {
	if m.IsOpen() {
		l.isStale = false
		return l.hasSessions(1)
	}
	if l.isStale || l.way == cable.Run && m.IsRunning() {
		return nil
	}
	return l.hasSessions(0)
}

func (l *cableLab) hasSessions(want int) error {
	sessions, err := l.owner.Client().Sessions(l.t.Context())
	sessions = slices.DeleteFunc(sessions, func(s client.Session) bool { return s.Role != "owner" })
	if err == nil && len(sessions) != want {
		err = fmt.Errorf("the owner has the sessions %+v, want %d", sessions, want)
	}
	return err
}

func (l *cableLab) disturb(s cable.Step, p *cablePlayer) {
	switch s.Verb {
	case "say":
		if _, err := l.uart().Write([]byte(s.Argument)); err != nil {
			l.t.Fatal(err)
		}
	case "dcd":
		l.uart().SetInputs(map[string]int{"on": unix.TIOCM_CD}[s.Argument])
	case "other":
		l.setByOther(s.Argument)
	case "restart", "kill":
		l.restart(s)
		if s.Argument == "owner" && p.model.IsOpen() {
			l.awaitSession(p)
		}
	case "replug":
		l.replug()
	case "outage":
		length, _ := time.ParseDuration(s.Argument)
		mend := l.consumer.cut()
		p.beginCalls()
		lab.Pass(l.t, length)
		mend()
	case "blackout":
		l.blackout(p)
	}
}

func (l *cableLab) setByOther(text string) {
	wanted, _ := line.Parse(text)
	port, err := l.owner.Client().OpenPort(l.t.Context(), cableDevice, client.PortOptions{})
	if err == nil {
		err = errors.Join(port.SetLine(wanted), port.Close())
	}
	if err != nil {
		l.t.Fatalf("the other consumer: %v", err)
	}
}

func (l *cableLab) restart(s cable.Step) {
	by := map[string]unix.Signal{"restart": unix.SIGTERM, "kill": unix.SIGKILL}[s.Verb]
	if s.Argument == "owner" {
		endAgent(l.owner, by)
		l.uart().NoteClosed()
		l.owner.Start()
		l.owner.WaitControl()
	} else {
		l.isStale = true
		l.consumer.restart(by)
	}
	l.awaitDevice()
}

// awaitSession waits until both ends have a new session after the owner has restarted. Earlier bytes and calls may
// be lost, so the device repeats a byte until the program receives it.
func (l *cableLab) awaitSession(p *cablePlayer) {
	var repeater sync.WaitGroup
	heard, stop := context.WithCancel(l.t.Context())
	repeater.Go(func() {
		for ; heard.Err() == nil; lab.Pass(l.t, 20*time.Millisecond) {
			_, _ = l.uart().Write([]byte("~")) // if it fails, so does the read
		}
		_, _ = l.uart().Write([]byte("$"))
	})
	defer repeater.Wait()
	defer stop()
	for got := []string{"~"}; got[0] != "$"; stop() {
		var err error
		if got, err = p.ask("read"); err != nil || got[0] != "~" && got[0] != "$" {
			l.t.Fatalf("read after the owner's restart = %q, %v; want ~ or $", got, err)
		}
	}
}

func (l *cableLab) replug() {
	if err := os.Remove(l.path); err != nil {
		l.t.Fatal(err)
	}
	l.uart().Unplug()
	// Otherwise awaitDevice could mistake the consumer's outdated entry for the device's return.
	wait.For(l.t, "the consumer to miss the device", func() error {
		r, err := l.consumer.Client().Resolve(l.t.Context(), cableDevice)
		if err == nil && (r.Device.State == client.DeviceAvailable || r.Device.State == client.DeviceInUse) {
			return fmt.Errorf("it is %s", r.Device.State)
		}
		return nil
	})
	l.plugged++
	l.plug()
	l.awaitDevice()
}

// blackout cuts the network until the hold time has expired at both ends. Each end sends a byte so that it detects
// the outage sooner. A session that is older than a second may then linger at the owner, without reserving the device.
func (l *cableLab) blackout(p *cablePlayer) {
	mend := l.consumer.cut()
	_, err := l.uart().Write([]byte("!"))
	if err == nil {
		_, err = p.ask("write !")
	}
	if err != nil {
		l.t.Fatal(err)
	}
	isReleased := observe.CheckDeviceState(l.t, l.owner.Client(), cableDevice, client.DeviceAvailable)
	wait.For(l.t, "the end of the hold", wait.Every(200*time.Millisecond, func() error { return errors.Join(p.checkView(), isReleased()) }))
	l.isStale = l.hasSessions(0) != nil
	mend()
	l.awaitDevice()
}
