package cable

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/cable"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/wait"
)

// cableConsumer is the host that runs the test program and the consumer's agent.
type cableConsumer interface {
	Client() *client.Client
	// attach creates the attachment. The agent must already know the device.
	attach()
	// start implements cableFixture.start.
	start() (conn net.Conn, wait func() error)
	// restart stops the agent with a signal, starts it again and waits until it responds.
	restart(by unix.Signal)
	// cut drops all packets between the two hosts.
	cut() (mend func())
}

// cableHost is a consumer in a network namespace.
type cableHost struct {
	options []string // for attach and run
	*lab.Agent
	t       *testing.T
	cfg     *cableConfig
	way     cable.Way
	network *lab.Network
	address string // listen address for RFC 2217 and ESPHome
}

func startCableHost(t *testing.T, cfg *cableConfig, way cable.Way, network *lab.Network, asUnit bool) *cableHost {
	settings := lab.Settings{"cluster": lab.Settings{"join": []string{network.Host("owner").Addr.String() + ":51821"}}}
	if way == cable.ESPHome {
		settings["esphome"] = lab.Settings{"devices": []string{cableDevice}, "key": "none"}
	}
	options := lab.AgentOptions{Program: cfg.serialspan, Host: network.Host("consumer"), Manager: lab.NewManager(t), AsUnit: asUnit}
	agent := lab.StartAgentWith(t, options, "consumer", cfg.secret, settings)
	return &cableHost{Agent: agent, t: t, cfg: cfg, way: way, network: network, address: "127.0.0.1:2217"}
}

func (c *cableHost) link() string { return filepath.Join(c.Dir, "port") }

func (c *cableHost) attach() {
	switch c.way {
	case cable.PTY:
		c.MustRun(append([]string{"attach", cableDevice, "--pty", c.link()}, c.options...)...)
	case cable.RFC2217:
		c.MustRun(append([]string{"attach", cableDevice, "--rfc2217", c.address}, c.options...)...)
	case cable.ESPHome:
		c.address = fmt.Sprint("127.0.0.1:", observe.WaitOffered(c.t, c.Agent).Port)
	}
}

func (c *cableHost) start() (net.Conn, func() error) {
	socket := filepath.Join(c.Dir, "program.sock")
	args := []string{"setpriv", "--bounding-set", "-sys_admin", c.cfg.program, socket} // with CAP_SYS_ADMIN, open ignores TIOCEXCL
	switch c.way {
	case cable.PTY:
		args = append(args, "tty", c.link())
	case cable.Run:
		args = slices.Concat([]string{c.cfg.serialspan, "run", "--socket", c.Socket()}, c.options, []string{cableDevice, "--"}, args, []string{"tty", "{}"})
	case cable.RFC2217:
		args = append(args, "rfc2217", c.address)
	case cable.ESPHome:
		args = append(args, "esphome", c.address)
	case cable.Go:
		args = append(args, "go", c.Socket(), cableDevice)
	}

	ctx, kill := context.WithCancel(context.Background())
	cmd := c.Host().Command(ctx, args[0], args[1:]...)
	var output bytes.Buffer
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = &output, &output, time.Second
	if err := cmd.Start(); err != nil {
		c.t.Fatal(err)
	}

	ended := sync.OnceValue(func() error {
		defer time.AfterFunc(wait.Limit, kill).Stop()
		return cmd.Wait()
	})
	c.t.Cleanup(func() {
		kill()
		if _ = ended(); c.t.Failed() && output.Len() > 0 {
			c.t.Logf("the program printed:\n%s", &output)
		}
	})

	var conn net.Conn
	wait.For(c.t, "the program", func() (err error) {
		conn, err = net.Dial("unix", socket)
		return err
	})
	return conn, ended
}

func (c *cableHost) restart(by unix.Signal) {
	endAgent(c.Agent, by)
	c.Start()
	c.WaitControl()
	if c.way == cable.ESPHome {
		observe.WaitOffered(c.t, c.Agent)
	}
}

func endAgent(a *lab.Agent, by unix.Signal) {
	if by == unix.SIGKILL {
		a.Kill()
	} else {
		a.Stop()
	}
}

func (c *cableHost) cut() func() { return c.network.Cut(c.t, c.network.Host("owner"), lab.Drop) }
