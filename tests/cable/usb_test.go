package cable

import (
	"fmt"
	"net"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/cable"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/vm"
	"github.com/serialspan/serialspan/tests/internal/vmagent"
	"github.com/serialspan/serialspan/tests/seeds"
	"github.com/serialspan/serialspan/tests/wait"
)

// playCableOnUSB is TestCable for --usb attachments, which need a VM. The histories run sequentially.
func playCableOnUSB(t *testing.T, v *vm.VM, secret string) {
	cfg, rows := newCableConfig(t), cableTable(t)[cable.USB]
	cfg.secret = secret
	vmagent.StartKeeper(t, v)
	count := 1
	if seeds.IsFresh(t) {
		count = 2 * cableSeeds
	}
	for name, h := range cableHistories(t, count) {
		t.Run(name, func(t *testing.T) {
			listen := lab.FreeUDP(t)
			l := startCableOwner(t, cfg, cable.USB, h, nil, lab.Settings{"listen": listen})
			guest := startCableGuest(t, v, strings.Replace(listen, "127.0.0.1", "10.0.2.2", 1), !h.Has("root"))
			defer guest.end()
			l.connect(guest)
			playCable(t, l, rows, h)
		})
	}
}

// cableGuest is a consumer in a virtual machine. The program opens a virtual stick.
type cableGuest struct {
	t *testing.T
	*vmagent.USBGuest
}

const cableStick = "/dev/serialspan/" + cableDevice

func startCableGuest(t *testing.T, v *vm.VM, join string, asUnit bool) *cableGuest {
	v.MustRun("rm", "-rf", "/run/state")
	g := vmagent.NewUSBGuest(t, v, lab.Settings{"cluster": lab.Settings{"join": []string{join}}})
	if !asUnit {
		g.Bounds = "+all"
	}
	c := &cableGuest{t, g}
	c.begin()
	return c
}

func (c *cableGuest) Client() *client.Client { return c.Agent.Client }

func (c *cableGuest) begin() {
	c.StartAgent()
	wait.For(c.t, "the guest's agent", func() error {
		_, err := c.Client().Status(c.t.Context())
		return err
	})
}

// end detaches the stick and stops the agent, so that the next history can reuse the VM.
func (c *cableGuest) end() {
	c.SetLink("eth0", true)
	if _, err := c.Run("serialspan", "detach", cableStick); err != nil {
		c.t.Errorf("detach the stick: %v", err)
	}
	c.Agent.Stop(c.t)
}

func (c *cableGuest) attach() { c.USBGuest.Attach(c.t, cableDevice) }

func (c *cableGuest) start() (net.Conn, func() error) {
	wait.For(c.t, "the stick", func() error {
		all, err := c.Client().Attachments(c.t.Context())
		if _, missing := c.Run("test", "-c", cableStick); missing != nil {
			return fmt.Errorf("%s is missing: %v; attachments = %+v, %v", cableStick, missing, all, err)
		}
		if err != nil || len(all) == 0 || all[0].Error != "" {
			return fmt.Errorf("attachments = %+v, %v; want one without an error", all, err)
		}
		return nil
	})
	return startInGuest(c.t, c.VM, cableStick)
}

func (c *cableGuest) restart(by unix.Signal) {
	if err := c.Agent.Signal(by); err != nil {
		c.t.Fatal(err)
	}
	if _, err := c.Agent.Wait(); err != nil && by != unix.SIGKILL {
		c.t.Errorf("the guest's agent: %v", err)
	}
	c.begin()
}

func (c *cableGuest) cut() func() {
	c.SetLink("eth0", false)
	return func() { c.SetLink("eth0", true) }
}
