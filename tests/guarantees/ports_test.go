package guarantees

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
)

// routeKind is how the programs of TestGuarantees reach a device.
type routeKind string

const (
	routePTY     routeKind = "pty"
	routeTCP     routeKind = "tcp"
	routeRFC2217 routeKind = "rfc2217"
	routeUnix    routeKind = "unix"
	routeShared  routeKind = "shared"  // a TCP port with busy: share, and two programs
	routeGo      routeKind = "go"      // client.OpenPort
	routeConsole routeKind = "console" // serialspan console, with piped input
	routeRun     routeKind = "run"     // the PTY of serialspan run
)

func (k routeKind) hasAttachment() bool { return !k.isGoProgram() && k != routeRun }

func (k routeKind) isGoProgram() bool { return k == routeGo || k == routeConsole }

// isSocket reports whether the program's connection may close when its agent exits.
func (k routeKind) isSocket() bool { return k.hasAttachment() && k != routePTY }

// createPort creates the attachment or PTY that the route's programs open.
func (r *trialRoute) createPort(t *testing.T, desk *lab.Agent, tcpPort int) {
	path, address := filepath.Join(desk.Dir, r.name), fmt.Sprint("127.0.0.1:", tcpPort)
	attach := func(spec client.AttachmentSpec) {
		spec.Device, spec.Hangup = r.name, r.hangup
		r.where = spec.Where()
		if _, err := desk.Client().Attach(t.Context(), spec.Canonical()); err != nil {
			t.Fatalf("attach %v: %v", r, err)
		}
	}

	switch r.kind {
	case routePTY:
		attach(client.AttachmentSpec{PTY: client.File{Link: path}})
	case routeUnix:
		attach(client.AttachmentSpec{Unix: client.File{Link: path}})
	case routeTCP:
		attach(client.AttachmentSpec{TCP: address})
	case routeRFC2217:
		attach(client.AttachmentSpec{RFC2217: address})
	case routeShared:
		attach(client.AttachmentSpec{TCP: address, Busy: "share"})
	case routeRun:
		// The test opens the PTY in place of run's child, so that it knows the time of each write.
		r.where = path
		r.run = lab.Run(t, desk.Host(), desk.Program, "run", r.name, "--socket", desk.Socket(), "--link", path, "--", "sleep", "infinity")
	}
}

// rfc2217Greeting is WILL COM-PORT-OPTION, followed by SET-BAUDRATE 115200.
const rfc2217Greeting = "\xff\xfb\x2c" + "\xff\xfa\x2c\x01\x00\x01\xc2\x00\xff\xf0"

// openPort opens the route's port, as a program does.
func (r *trialRoute) openPort(ctx context.Context, desk *lab.Agent) (io.ReadWriteCloser, error) {
	switch r.kind {
	case routePTY, routeRun:
		return lab.TryTTY(r.where)
	case routeUnix:
		return net.Dial("unix", r.where)
	case routeConsole:
		return openConsole(desk, r.name)
	case routeGo:
		return desk.Client().OpenPort(ctx, r.name, client.PortOptions{})
	}

	var conn net.Conn
	err := desk.Host().Do(func() (err error) {
		conn, err = net.DialTimeout("tcp4", r.where, time.Second)
		return err
	})
	if err == nil && r.kind == routeRFC2217 {
		_, _ = io.WriteString(conn, rfc2217Greeting) // the program's first read reports a failure
	}
	return conn, err
}

// commandID identifies a command. Each program numbers its commands from 0.
type commandID struct {
	device, program string
	number          int
}

// String returns the bytes of the command, which are also those of its response.
func (id commandID) String() string {
	return fmt.Sprintf("<%s %s %d>", id.device, id.program, id.number)
}

var commandPattern = regexp.MustCompile(`<([\w-]+) (\w) (\d+)>$`)

// readCommands calls each for every command in a stream, until a read fails. stray holds the other bytes that
// came before the command, except for Z-Wave ACKs.
func readCommands(from io.Reader, each func(id commandID, stray string)) {
	reader := bufio.NewReader(from)
	for text := ""; ; {
		more, err := reader.ReadString('>')
		if err != nil {
			return
		}

		text += strings.ReplaceAll(more, zwaveAck, "")
		if match := commandPattern.FindStringSubmatch(text); match != nil {
			number, _ := strconv.Atoi(match[3])
			each(commandID{match[1], match[2], number}, strings.TrimSuffix(text, match[0]))
			text = ""
		}
	}
}

// echoDevice is a device that records each command, and sends it back as the response.
type echoDevice struct {
	trial   *trial
	link    string // symlink to the tty; exists while the device is plugged in
	tty     *lab.TTY
	reading sync.WaitGroup

	mu       sync.Mutex
	received []receivedCommand
}

type receivedCommand struct {
	id    commandID
	at    time.Duration
	stray string
}

func newEchoDevice(tr *trial, link string) *echoDevice {
	d := &echoDevice{trial: tr, link: link}
	tr.t.Cleanup(d.reading.Wait)
	d.plug()
	return d
}

func (d *echoDevice) plug() {
	tty := lab.NewTTY(d.trial.t)
	if err := os.Symlink(tty.Path, d.link); err != nil {
		d.trial.t.Fatalf("plug in a device: %v", err)
	}
	d.tty = tty

	d.reading.Go(func() {
		readCommands(tty, func(id commandID, stray string) {
			d.mu.Lock()
			d.received = append(d.received, receivedCommand{id, d.trial.now(), stray})
			d.mu.Unlock()
			_, _ = io.WriteString(tty, id.String())
		})
	})
}

func (d *echoDevice) unplug() {
	if err := os.Remove(d.link); err != nil {
		d.trial.t.Fatalf("unplug a device: %v", err)
	}
	d.tty.Unplug()
	d.reading.Wait()
}

// commands returns what the device has received, in order.
func (d *echoDevice) commands() []receivedCommand {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.received)
}

// arrivals returns when each command arrived.
func (d *echoDevice) arrivals() map[commandID]time.Duration {
	times := map[commandID]time.Duration{}
	for _, c := range d.commands() {
		times[c.id] = c.at
	}
	return times
}
