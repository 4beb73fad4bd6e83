// Package demo runs three agents with a simulated stick, meter and console in one process, on loopback. Run
// starts all goroutines, and waits for them before it returns.
package demo

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"runtime"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/serialspan/serialspan/bridge/attach"
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/output"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/poll"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/control"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/web"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry/naming"
)

const (
	// demoTimeout is how long each step may take. It allows for a very slow host.
	demoTimeout = 2 * time.Minute
	// demoDevice is the name of the simulated stick.
	demoDevice = "demo-stick"
	// demoMeter is the name of the simulated meter.
	demoMeter = "demo-meter"
	// demoConsole is the name of the simulated console.
	demoConsole = "demo-console"
)

var errTimeout = errors.New("timed out; run the demo with --verbose to see why")

// Config configures a demo. All fields except Once and Outage are required.
type Config struct {
	output.Streams
	// Logger receives the logs of the agents and the web UI.
	Logger *slog.Logger
	// Once makes the demo check round trips through the PTY and the TCP port and then return, instead of
	// serving the web UI.
	Once bool
	// Outage makes the demo begin with two network faults, during which it reads the meter.
	Outage bool

	// NewAgent creates an agent without starting it. If the socket is nil, the agent opens its own.
	NewAgent func(configs.Config, *slog.Logger, mesh.Socket) (Agent, error)
	// OpenStick creates the PTY of a simulated device. slave is the path that an agent opens.
	// It is not called on systems without PTYs.
	OpenStick func() (master io.ReadWriteCloser, slave string, err error)
}

// Agent is an agent that runs until its context ends.
type Agent interface {
	control.Agent
	web.Agent
	Run(ctx context.Context) error
}

// demo is the state of one run, with its three agents and three simulated devices.
type demo struct {
	Config
	dir   string          // holds all files of the demo; Run removes it at the end
	group *errgroup.Group // runs the agents and the reader
	// devices runs the simulated devices. They must stop after the agents. When a device stops, the kernel
	// may give its PTY's number to a different program, and a running agent would then open that program's PTY.
	devices  errgroup.Group
	meter    meter
	reader   reader   // reads the meter on the consumer
	firewall firewall // wraps the edge's UDP socket; it is used only with Outage

	consoleOpened chan struct{} // closed once the edge has opened the console's port

	cloud, edge, consumer Agent
	consumerID            identity.NodeID // the only entry of cluster.admins, so that its web UI may ask the other hosts
}

// Run runs the demo until ctx is done, or with Once until the round trips have been checked. It removes
// the demo's files before it returns.
func Run(ctx context.Context, config Config) error {
	dir, err := os.MkdirTemp("", "serialspan-demo-")
	if err != nil {
		return fmt.Errorf("run demo: %w", err)
	}

	d := &demo{Config: config, dir: dir, consoleOpened: make(chan struct{})}
	// The totals are printed after the files are removed. If the output is a pipe, Ctrl-C also ends the
	// program at its other end, and the next write then kills this process with SIGPIPE.
	defer d.printTotals()
	defer func() {
		// An error here does not fail the demo. Under Wine 8, the removal always fails.
		if err := os.RemoveAll(dir); err != nil {
			config.Note("could not remove the demo's files: %v; delete %s yourself", err, dir)
		}
	}()

	running, stop := context.WithCancel(ctx)
	d.group, running = errgroup.WithContext(running)
	start := time.Now()
	plugged, unplug := context.WithCancel(context.WithoutCancel(ctx))
	defer unplug()

	err = d.start(running, plugged)
	if err == nil {
		d.printHosts(time.Since(start))
		err = d.show(running)
	}

	stop()
	runErr := d.group.Wait()
	unplug()
	runErr = errors.Join(runErr, d.devices.Wait())

	if ctx.Err() != nil {
		return nil // the user pressed Ctrl-C
	}
	// If an agent or a device has failed, runErr is the cause. err then only says which step was waiting.
	return cmp.Or(runErr, err)
}

// show runs the steps that follow the start of the cluster. Without Once, it returns when ctx is done.
func (d *demo) show(ctx context.Context) error {
	if d.Outage || !d.Once {
		if err := d.showMeter(ctx); err != nil {
			return err
		}
	}
	d.printStick()
	if d.Once {
		return d.checkRoundTrips(ctx)
	}
	if err := d.bootConsole(ctx); err != nil {
		return err
	}
	return d.serveWeb(ctx)
}

// start starts the devices and the agents, and waits until the consumer can open the devices. The agents run
// until ctx is done, and the devices until plugged is done.
func (d *demo) start(ctx, plugged context.Context) error {
	secret, err := identity.NewSecret()
	if err != nil {
		return err
	}
	if err := identity.WriteSecretFile(filepath.Join(d.dir, configs.SecretFileName), secret); err != nil {
		return err
	}

	identityFile, err := d.provisionConsumer()
	if err != nil {
		return err
	}

	rules, err := d.plugAll(plugged)
	if err != nil {
		return err
	}

	cloud := d.hostConfig("cloud", "")
	d.cloud, err = d.startAgent(ctx, cloud, nil)
	if err != nil {
		return err
	}

	startup, cancel := context.WithTimeoutCause(ctx, demoTimeout, errTimeout)
	defer cancel()
	var joinAddress string
	err = poll.Until(startup, "the cloud host listens", func() bool {
		joinAddress = d.cloud.Status().Listen
		return joinAddress != ""
	})
	if err != nil {
		return err
	}

	edge := d.hostConfig("edge", joinAddress)
	edge.Devices.Rules = rules
	var socket mesh.Socket
	if d.Outage {
		d.firewall.Socket, err = mesh.ListenUDP(edge.Mesh.Listen)
		if err != nil {
			return err
		}
		socket = &d.firewall
	}
	d.edge, err = d.startAgent(ctx, edge, socket)
	if err != nil {
		return err
	}

	consumer := d.hostConfig("consumer", joinAddress)
	consumer.Node.IdentityFile = identityFile
	if attach.HasPTYs {
		consumer.Attachments = []client.AttachmentSpec{{Device: demoDevice, PTY: client.File{Link: filepath.Join(d.dir, "consumer", demoDevice)}}}
	}
	consumer.Attachments = append(consumer.Attachments,
		client.AttachmentSpec{Device: demoDevice, TCP: "127.0.0.1:0"}, client.AttachmentSpec{Device: demoMeter, TCP: "127.0.0.1:0"})
	d.consumer, err = d.startAgent(ctx, consumer, nil)
	if err != nil {
		return err
	}

	return d.waitUntilReady(startup)
}

// provisionConsumer creates the consumer's identity and returns its file. The other hosts start first, and need
// its NodeID.
func (d *demo) provisionConsumer() (file string, err error) {
	id, err := identity.Generate()
	if err != nil {
		return "", err
	}

	d.consumerID = id.ID()
	file = filepath.Join(d.dir, "consumer.identity")
	return file, identity.ReplaceFile(file, []byte(id.Text()))
}

func (d *demo) isAvailable(name string) bool {
	resolution, err := d.consumer.Resolve(name)
	return err == nil && resolution.Device.State == client.DeviceAvailable
}

// waitUntilReady waits until all three hosts have joined, and the consumer has created its attachments.
func (d *demo) waitUntilReady(ctx context.Context) error {
	err := poll.Until(ctx, "three hosts join", func() bool { return d.consumer.Status().Members == 3 && d.edge.Status().Members == 3 })
	if err != nil {
		return err
	}
	for _, name := range []string{demoDevice, demoMeter} {
		err = poll.Until(ctx, "the consumer has attached "+name, func() bool {
			return d.isAvailable(name) && d.attachmentAddress(name, client.KindTCP) != ""
		})
		if err != nil {
			return err
		}
	}
	err = poll.Until(ctx, "the consumer lists "+demoConsole, func() bool { return d.isAvailable(demoConsole) })
	if err != nil {
		return err
	}
	return poll.Until(ctx, "the consumer has created the PTY", func() bool {
		_, err := os.Stat(d.attachmentAddress(demoDevice, client.KindPTY))
		return err == nil || !attach.HasPTYs
	})
}

// serveWeb serves the consumer's web UI until ctx is done. It listens on a free port, because a real
// agent on this host may be using the default port.
func (d *demo) serveWeb(ctx context.Context) error {
	token, signIns := rand.Text(), new(web.SignIns)
	return web.Run(ctx, web.Config{
		Agent: d.consumer, Listen: "127.0.0.1:0", Logger: d.Logger, AdminToken: token, SignIns: signIns, ControlSocket: d.controlSocket("consumer"),
		IsDemo: true,
		OnListening: func(address net.Addr) {
			code, _ := signIns.NewCode() // the server holds its port by now
			d.printWeb(address.(*net.TCPAddr).AddrPort(), code, token)
		},
	})
}

// controlSocket returns the path of a host's control socket.
func (d *demo) controlSocket(name string) string { return filepath.Join(d.dir, name, "agent.sock") }

// hostConfig returns the configuration of a host. joinAddress is empty for the first host.
func (d *demo) hostConfig(name, joinAddress string) configs.Config {
	dir := filepath.Join(d.dir, name)
	config := configs.Default()
	config.Node.Name = name
	config.Node.StateDir = filepath.Join(dir, "state")
	config.Cluster.SecretFile = filepath.Join(d.dir, configs.SecretFileName)
	config.Cluster.Admins = []string{d.consumerID.String()}
	config.Mesh.Listen = "127.0.0.1:0"
	config.Mesh.LAN = false
	config.Mesh.KubeSpan = "off"
	config.HTTP.Listen = "off" // serveWeb starts the web UI instead
	config.Devices.Publish = "listed"
	config.Control.Socket = d.controlSocket(name)
	config.Control.LinkDirs = nil
	if joinAddress != "" {
		config.Cluster.Join = []string{joinAddress}
	}
	return config
}

// startAgent creates an agent, and runs it in d.group until ctx is done.
func (d *demo) startAgent(ctx context.Context, config configs.Config, socket mesh.Socket) (Agent, error) {
	if err := config.Validate(); err != nil {
		return nil, err
	}
	agent, err := d.NewAgent(config, d.Logger.With("node", config.Node.Name), socket)
	if err != nil {
		return nil, err
	}
	d.group.Go(func() error {
		if err := agent.Run(ctx); err != nil {
			return fmt.Errorf("run host %s: %w", config.Node.Name, err)
		}
		return nil
	})
	return agent, nil
}

// attachmentAddress returns the path or address of the consumer's attachment of this kind for the named
// device. It returns "" if there is no such attachment yet.
func (d *demo) attachmentAddress(name string, kind client.Kind) string {
	for _, attachment := range d.consumer.Attachments() {
		if attachment.Device == name && attachment.Kind == kind {
			return attachment.Where
		}
	}
	return ""
}

func (d *demo) printHosts(took time.Duration) {
	w := d.Out
	fmt.Fprintf(w, "Started three agents on 127.0.0.1. They formed a cluster in %d ms:\n\n", took.Milliseconds())
	nodes := output.Table{Header: []string{"  HOST", "ID", output.StateColumn, "ADDRESS"}}
	for _, agent := range []Agent{d.edge, d.cloud, d.consumer} {
		status := agent.Status()
		nodes.Add("  "+status.Node, status.ID.Short(), string(client.NodeAlive), status.Listen)
	}
	list := output.NewPage(w)
	nodes.Write(list)
	list.Write(w, d.Err)
}

func (d *demo) printStick() {
	w := d.Out
	fmt.Fprintf(w, "\nThe host \"edge\" has a simulated stick, %s. On the host \"consumer\" it is available at:\n\n", demoDevice)
	if attach.HasPTYs {
		fmt.Fprintf(w, "  PTY  %s\n", naming.Printable(d.attachmentAddress(demoDevice, client.KindPTY)))
	}
	fmt.Fprintf(w, "  TCP  %s\n\n", naming.Printable(d.attachmentAddress(demoDevice, client.KindTCP)))
	program, err := os.Executable() // an installed serialspan may be a different version
	if err != nil {
		program = "serialspan"
	}
	fmt.Fprint(w, "Open it in a second terminal, then type HELP and press Enter:\n\n")
	if runtime.GOOS == "windows" { // PowerShell runs a quoted path only after "&"
		fmt.Fprint(w, "  &")
	} else if attach.HasPTYs {
		fmt.Fprintf(w, "  picocom -c %s\n  # or:\n", naming.ShellWord(d.attachmentAddress(demoDevice, client.KindPTY)))
	}
	fmt.Fprintf(w, "  %s console --echo --socket %s %s\n\n", naming.ShellWord(program), naming.ShellWord(d.controlSocket("consumer")), demoDevice)
}

func (d *demo) printWeb(address netip.AddrPort, code, token string) {
	w := d.Out
	fmt.Fprint(w, "Or try the terminal in your browser. The link signs you in once, within\n5 minutes. After that, sign in with the admin token:\n\n")
	fmt.Fprintf(w, "  web UI        http://%v\n", address)
	fmt.Fprintf(w, "  sign-in link  %s\n", naming.Printable(client.WebUIAnswer{Code: code}.Link(address)))
	fmt.Fprintf(w, "  admin token   %s\n\n", naming.Printable(token))
	fmt.Fprintf(w, "Click %s, \"Open terminal\" and \"Enable sending\", then type top.\n", demoConsole)
	fmt.Fprintf(w, "To watch the meter, click %s and Start.\n\n", demoMeter)
	fmt.Fprint(w, "Press Ctrl-C to stop the demo and remove its files.\n")
}
