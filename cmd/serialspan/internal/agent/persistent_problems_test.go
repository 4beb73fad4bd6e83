package agent_test

import (
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/tests/wait"
)

// A device that is offered as a Z-Wave stick, but only echoes requests, is reported as not responding.
func TestSilentZWaveStickIsAProblem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stick := usbStick("A1B2C3D4", "1-1")
		stick.Path = stickPath
		n := offering("shed", []string{"at-1-1"}, stick)
		offer := n.change
		n.change = func(c *configs.Config) { offer(c); c.Devices.Rules[0].Kind = "zwave" }
		newClusterFixture(t, healthyLink).start(n)
		time.Sleep(reportWithin)
		if all := problems(n); !hasProblem(all, `^device at-1-1: it is not responding to Z-Wave requests.*; .*: serialspan replug at-1-1$`) {
			t.Errorf("the problems are %q, want one about unanswered Z-Wave requests", all)
		}
	})
}

func TestForeignListenAddressHasANextStep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := offering("shed", []string{"at-1-1"}, usbStick("A1B2C3D4", "1-1"))
		newClusterFixture(t, healthyLink).offersOf(n)
		if all := problems(n); !hasProblem(all, `is not offered to Home Assistant here: .*; set esphome.listen `) {
			t.Errorf("the problems are %q, want advice to set esphome.listen", all)
		}
	})
}

func TestWaitOfHomeAssistantIsObserved(t *testing.T) {
	address := fmt.Sprintf("127.83.%d.%d:16060", os.Getpid()>>8&0xff, os.Getpid()&0xff) // unique to this process
	f := newLoopbackFixture(t, base+fmt.Sprintf(stickRule, stickPath, "")+fmt.Sprintf("esphome: {devices: [stick], listen: '%s', key: %s, mdns: false}\n", address, configs.NoKey))
	f.exists = func(string) bool { return true }
	f.open = func(publish.PortSpec) (publish.Port, error) { return nil, fs.ErrPermission }
	f.start()
	var conn net.Conn
	wait.Until(t, "the ESPHome device", func() bool { conn, _ = net.Dial("tcp", address); return conn != nil })
	defer conn.Close()
	hello, subscribe := []byte{0, 0, 1}, []byte{0, 0, 0x90, 1}
	if _, err := conn.Write(append(hello, subscribe...)); err != nil {
		t.Fatal(err)
	}
	wait.Until(t, "a wait of Home Assistant", func() bool {
		return hasProblem(f.WaitsAsProblems(), `^program: Home Assistant has waited \S+ for "stick": host garage cannot use it: .*permission denied; .`)
	})
}

func TestRefusedAssistIsAProblem(t *testing.T) {
	t.Run("zwave", func(t *testing.T) { wantRefusedAssist(t, "zwave", "Z-Wave") })
	t.Run("zigbee", func(t *testing.T) { wantRefusedAssist(t, "zigbee", "Zigbee") })
}

func wantRefusedAssist(t *testing.T, assist, radio string) {
	f := newLoopbackFixture(t, base+fmt.Sprintf(stickRule, stickPath, ", busy: share")+"attachments: [{device: stick, unix: {link: $DIR/sock}, assist: "+assist+"}]\n")
	f.exists, f.open = func(string) bool { return true }, newEcho
	f.start()
	var conn net.Conn
	wait.Until(t, "the attachment", func() bool { conn, _ = net.Dial("unix", filepath.Join(f.dir, "sock")); return conn != nil })
	defer conn.Close()
	text := "attachment $DIR/sock: the " + radio + " assist is inactive"
	wait.Until(t, "the problem", func() bool { return f.problem(text, "busy: share") != "" })
	conn.Close()
	// Closing must clear the problem well before the 15 s hold time expires.
	wait.Within(t, "no problem without a program", 10*time.Second, func() error {
		if p := f.problem(text); p != "" {
			return fmt.Errorf("status has %q", p)
		}
		return nil
	})
}
