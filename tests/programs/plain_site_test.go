package programs

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/internal/daemons"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/releases"
	"github.com/serialspan/serialspan/tests/wait"
)

// accessMethod is how a program reaches its device. All but viaRun are also flags of attach.
type accessMethod string

const (
	viaPTY     accessMethod = "pty"
	viaTCP     accessMethod = "tcp"
	viaRFC2217 accessMethod = "rfc2217"
	viaRun     accessMethod = "run"
)

// plainSite has two hosts: shed has the devices, and server runs the programs. Its devices have only a name and line
// settings, and its attachments have no options.
type plainSite struct {
	t            *testing.T
	network      *lab.Network
	shed, server *lab.Agent
	adapters     []*adapter
	// endSetup lets the next scene start its programs. It may be called several times.
	endSetup func()
}

func newPlainSite(t *testing.T, endSetup func()) *plainSite {
	program := releases.ProgramUnderTest(t)
	network, secret := lab.NewNetwork(t, "shed", "server"), lab.NewSecretBy(t, program)
	shed, server := network.Host("shed"), network.Host("server")
	logs := lab.Settings{"level": "info"}

	s := &plainSite{t: t, network: network, endSetup: endSetup}
	s.shed = lab.StartAgentBy(t, program, shed, "shed", secret, lab.Settings{"log": logs})
	s.server = lab.StartAgentBy(t, program, server, "server", secret, lab.Settings{
		"log": logs, "cluster": lab.Settings{"join": []string{shed.Addr.String()}},
	})
	return s
}

// adapter is a serial adapter on shed, with a simulated device.
type adapter struct {
	name    string
	link    string // the path of its tty, which survives a replug
	tcpPort int    // for an attachment, and for ser2net
	newTTY  func() *lab.TTY
	tty     *lab.TTY
}

// plugIn adds an adapter. newTTY starts its device, and is called again after each replug.
func (s *plainSite) plugIn(name string, newTTY func() *lab.TTY) *adapter {
	a := &adapter{name: name, link: filepath.Join(s.t.TempDir(), name), tcpPort: 4000 + len(s.adapters), newTTY: newTTY}
	s.adapters = append(s.adapters, a)
	a.plug(s.t)
	return a
}

func (a *adapter) plug(t *testing.T) {
	a.tty = a.newTTY()
	if err := os.Symlink(a.tty.Path, a.link); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.Remove(a.link) }) // before the tty is closed, as in unplug
}

// unplug removes the link first. Otherwise it could lead an agent to a different scene's PTY, which gets this number.
func (a *adapter) unplug(t *testing.T) {
	if err := os.Remove(a.link); err != nil {
		t.Fatal(err)
	}
	a.tty.Unplug()
}

// commandLine returns the command line of a program, given the path or pyserial URL of its port.
type commandLine func(port string) []string

// startThroughAgents publishes an adapter, and starts a program for it on server.
func (s *plainSite) startThroughAgents(a *adapter, line string, method accessMethod, program commandLine) *lab.Process {
	s.shed.MustRun("publish", a.link, "--name", a.name, "--line", line)
	s.server.WaitDevice(a.name)

	switch method {
	case viaRun:
		return s.start(slices.Concat([]string{s.server.Program, "--socket", s.server.Socket(), "run", a.name, "--"}, program("{}")))
	case viaPTY:
		link := filepath.Join(s.server.Dir, a.name)
		s.server.MustRun("attach", a.name, "--pty", link)
		return s.start(program(link))
	}

	address := fmt.Sprint("127.0.0.1:", a.tcpPort)
	s.server.MustRun("attach", a.name, "--"+string(method), address)
	return s.start(program(pyserialURL(method, address)))
}

// socatLoop provides a PTY at $0 for the address $1. Like a service, it restarts socat when the connection ends.
const socatLoop = `trap 'kill $!; exit' TERM; while :; do socat pty,link="$0",rawer tcp:"$1",retry=100,interval=0.1 & wait $!; sleep 1; done`

// startThroughSer2net serves an adapter with ser2net, and starts a program for it on server. socat provides the PTY.
func (s *plainSite) startThroughSer2net(a *adapter, method accessMethod, program commandLine) *lab.Process {
	accepter := fmt.Sprint("tcp,", a.tcpPort)
	if method == viaRFC2217 {
		accepter = "telnet(rfc2217)," + accepter
	}
	daemons.StartGateway(s.t, s.shed.Host(), accepter, a.link, 0, "kickolduser: true")

	address := fmt.Sprint(s.shed.Host().Addr, ":", a.tcpPort)
	switch method {
	case viaTCP:
		return s.start(program(pyserialURL(method, address)))
	case viaRFC2217: // ser2net cannot confirm DTR and RTS on a PTY
		return s.start(program(pyserialURL(method, address) + "?ign_set_control"))
	}

	link := filepath.Join(s.t.TempDir(), a.name)
	s.start([]string{"sh", "-c", socatLoop, link, address})
	wait.For(s.t, "socat's PTY", func() error {
		_, err := os.Stat(link)
		return err
	})
	return s.start(program(link))
}

func pyserialURL(method accessMethod, address string) string {
	if method == viaTCP {
		return "socket://" + address
	}
	return "rfc2217://" + address
}

func (s *plainSite) start(command []string) *lab.Process {
	return lab.Run(s.t, s.server.Host(), command[0], command[1:]...)
}

// siteFault makes all devices of a site unavailable for a while.
type siteFault struct {
	kind   string
	length time.Duration
	begin  func(*plainSite) (end func())
}

func outageOf(length time.Duration) siteFault {
	return siteFault{"outage", length, func(s *plainSite) func() { return s.network.Cut(s.t, s.shed.Host(), lab.Drop) }}
}

func replugOf(length time.Duration) siteFault {
	return siteFault{"replug", length, func(s *plainSite) func() {
		for _, a := range s.adapters {
			a.unplug(s.t)
		}
		return func() {
			for _, a := range s.adapters {
				a.plug(s.t)
			}
		}
	}}
}

// crashOf kills the devices' agent.
func crashOf(length time.Duration) siteFault {
	return siteFault{"crash", length, func(s *plainSite) func() {
		s.shed.Kill()
		return s.shed.Start
	}}
}

func (f siteFault) String() string { return fmt.Sprintf("%s of %.0f s", f.kind, f.length.Seconds()) }

// suffer returns once the fault is over.
func (s *plainSite) suffer(f siteFault) {
	s.t.Logf("%s: the %v begins", time.Now().Format(time.StampMilli), f) // to find it in the agents' logs
	end := f.begin(s)
	lab.Pass(s.t, f.length)
	end()
}

// playScenes runs a subtest with its own site for each fault, all at once. t.Parallel would run only as many of
// them as there are CPUs. The scenes start their programs in the given order: all together would starve the simulated
// devices, and a device that responds too late causes wrong values on a cable too.
func playScenes(t *testing.T, play func(*plainSite, siteFault), faults ...siteFault) {
	var scenes sync.WaitGroup
	for _, f := range faults {
		isSetUp := make(chan struct{})
		endSetup := sync.OnceFunc(func() { close(isSetUp) })
		scenes.Go(func() {
			defer endSetup()
			t.Run(f.String(), func(t *testing.T) { play(newPlainSite(t, endSetup), f) })
		})
		<-isSetUp
	}
	scenes.Wait()
}

// newLineDevice returns a tty whose device responds to each line. A line ends with the delimiter, which respond does
// not get.
func newLineDevice(t *testing.T, delimiter byte, respond func(line string) string) *lab.TTY {
	var serving sync.WaitGroup
	t.Cleanup(serving.Wait) // runs after the tty is closed

	tty := lab.NewTTY(t)
	serving.Go(func() {
		for lines := bufio.NewReader(tty); ; {
			line, err := lines.ReadString(delimiter)
			if err != nil {
				return
			}
			_, _ = io.WriteString(tty, respond(line[:len(line)-1])) // the next read reports a failure
		}
	})
	return tty
}
