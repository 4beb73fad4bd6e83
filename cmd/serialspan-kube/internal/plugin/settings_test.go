package plugin

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
	resource "k8s.io/api/resource/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	kubetesting "k8s.io/client-go/testing"
	"k8s.io/dynamic-resource-allocation/kubeletplugin"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/cmd/serialspan-kube/internal/serialdevice"
	"github.com/serialspan/serialspan/cmd/serialspan-kube/internal/service"
	"github.com/serialspan/serialspan/tests/wait"
)

// add creates a SerialDevice.
func (n *node) add(name string, spec serialdevice.Spec, status serialdevice.Status) {
	n.t.Helper()
	fields, err := runtime.DefaultUnstructuredConverter.ToUnstructured(&serialdevice.SerialDevice{Spec: spec, Status: status})
	d := &unstructured.Unstructured{Object: fields}
	d.SetGroupVersionKind(serialdevice.Kind)
	d.SetName(name)
	if err := errors.Join(err, n.objects.Tracker().Add(d)); err != nil {
		n.t.Fatal(err)
	}
}

func claimOf(device string) *resource.ResourceClaim {
	c := claimFor(1, resource.DeviceRequestAllocationResult{Request: "stick", Driver: serialdevice.Domain, Pool: serialdevice.Pool, Device: device})
	c.Name = "stick"
	return c
}

// A pod gets the settings of its SerialDevice, unless its claim overrides them.
func TestSettingsOfPod(t *testing.T) {
	n := newNode(t, nil)
	p := Plugin{CDI: n.dir, Dynamic: n.objects}
	n.add("lock", serialdevice.Spec{Assist: "zwave", AnswerWithin: "2s", Busy: "wait"}, serialdevice.Status{})
	n.add("typo", serialdevice.Spec{AnswerWithin: "soon"}, serialdevice.Status{})
	settingsOf := func(c *resource.ResourceClaim) string {
		all, err := devicesOf(c, "/pods", p.defaultsOf(t.Context(), c))
		if err != nil {
			return err.Error()
		}
		return fmt.Sprintf("assist %q within %q", all[0].terminal.Assist, all[0].terminal.AnswerWithin)
	}

	for _, test := range []struct{ device, parameters, want string }{
		{"lock", `{}`, `assist "zwave" within "2s"`},
		{"lock", `{"assist": "zigbee"}`, `assist "zigbee" within "2s"`},
		{"lock", `{"assist": "", "answer_within": ""}`, `assist "" within ""`},
		{"unknown", `{}`, `assist "" within ""`},
		{"unknown", `{"answer_within": "2500ms"}`, `assist "" within "2.5s"`},
		{"typo", `{}`, `spec.answer_within of SerialDevice typo: "soon" is not a positive duration`},
	} {
		c := claimOf(test.device)
		say(c, test.parameters)
		if have := settingsOf(c); !strings.HasPrefix(have, test.want) {
			t.Errorf("%s with %s: %s, want %s", test.device, test.parameters, have, test.want)
		}
	}

	n.objects.PrependReactor("list", "*", func(kubetesting.Action) (bool, runtime.Object, error) { return true, nil, errors.New("no answer") })
	if have := settingsOf(claimOf("lock")); !strings.Contains(have, "check the API server") {
		t.Errorf("a new pod without the API server: %s; want an error, so that the kubelet tries again", have)
	}

	running := terminal{AttachmentSpec: client.AttachmentSpec{Device: "lock", Assist: client.AssistZigbee}}
	if err := p.writeCDI("c1", []claimed{{terminal: running}}); err != nil {
		t.Fatal(err)
	}
	if have := settingsOf(claimOf("lock")); have != `assist "zigbee" within ""` {
		t.Errorf("a running pod whose claim is prepared again: %s; want the settings that it has", have)
	}
}

func TestHealthOfRefusedAssist(t *testing.T) {
	have := healthOf([]use.Status{{Device: "lamp", State: use.Connected, Assist: use.AssistRefused, AssistReason: "it is shared"}}).Devices[0]
	if have.Health != kubeletplugin.HealthStatusHealthy || have.Message != "the device is working without assist: it is shared" {
		t.Errorf("health is %+v, want healthy with the reason why the assist is off", have)
	}
}

// The settings of a SerialDevice take effect when the plugin uses a real agent.
func TestSettingsWithAgent(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("only root mounts file systems")
	}

	lock, lockRule := newStick(t, "lock", map[string]any{"kind": "zwave"})
	meter, meterRule := newStick(t, "meter", map[string]any{})
	bus, busRule := newStick(t, "bus", map[string]any{"protocol": "modbus", "modbus": map[string]any{"timeout": "10s"}})
	startAgent(t, lockRule, meterRule, busRule)

	t.Run("assist", func(t *testing.T) {
		n := newNode(t, claimOf("lock"))
		n.add("lock", serialdevice.Spec{Hardware: hardwareOf(t, "lock"), Assist: "zwave"}, serialdevice.Status{})
		defer n.start()()
		if _, err := n.prepare(); err != nil {
			t.Fatal(err)
		}
		defer n.unprepare()

		app, err := os.OpenFile(filepath.Join(n.dir, "plugins", serialdevice.Domain, "pods", "p1", "lock"), os.O_RDWR|unix.O_NOCTTY|unix.O_NONBLOCK, 0)
		if err != nil {
			t.Fatal(err)
		}
		defer app.Close()
		app.SetDeadline(time.Now().Add(wait.Limit))

		const getVersion, ack = "\x01\x03\x00\x15\xe9", "\x06"
		pass(t, app, getVersion, lock, getVersion)
		receive(t, app, ack) // the assist sent this ACK, not the stick
	})

	n := newNode(t, nil)
	served := func(port, modbusPort int32) serialdevice.Status {
		return serialdevice.Status{Port: port, ModbusPort: modbusPort, Conditions: []metav1.Condition{{Type: serialdevice.Served, Status: metav1.ConditionTrue}}}
	}
	shared, rtu, modbus := reservePort(t), reservePort(t), reservePort(t)
	taken, err := net.Listen("tcp", ":0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()

	n.add("meter", serialdevice.Spec{Hardware: hardwareOf(t, "meter"), Busy: "share"}, served(shared, 0))
	n.add("bus", serialdevice.Spec{Hardware: hardwareOf(t, "bus"), AnswerWithin: "1m"}, served(rtu, modbus))
	// These two broken objects must not affect the ports of the other devices.
	n.add("contradiction", serialdevice.Spec{Busy: "share", Assist: "zwave"}, served(reservePort(t), 0))
	n.add("port-taken", serialdevice.Spec{}, served(int32(taken.Addr().(*net.TCPAddr).Port), 0))

	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- service.Run(ctx, n.objects, slog.New(slog.NewTextHandler(t.Output(), nil))) }()
	defer func() {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}()

	t.Run("share", func(t *testing.T) {
		first, second := dialPort(t, shared), dialPort(t, shared)
		pass(t, first, "\x01", meter, "\x01")
		pass(t, second, "\x02", meter, "\x02")
		pass(t, meter, "42 kWh", first, "42 kWh")
		receive(t, second, "42 kWh")
	})

	const request, answer = "\x01\x03\x00\x00\x00\x01\x84\x0a", "\x01\x03\x02\x00\x2a\x39\x9b" // register 0 of unit 1 holds 42
	t.Run("Modbus TCP", func(t *testing.T) {
		clients := map[string]net.Conn{"\x00\x07": dialPort(t, modbus), "\x00\x08": dialPort(t, modbus)}
		for transaction, conn := range clients {
			pass(t, conn, transaction+"\x00\x00\x00\x06"+request[:6], bus, request)
			pass(t, bus, answer, conn, transaction+"\x00\x00\x00\x05"+answer[:5])
		}
	})

	t.Run("answer_within", func(t *testing.T) {
		conn := dialPort(t, rtu)
		pass(t, conn, request, bus, request)
		<-time.After(1100 * time.Millisecond) // simulate a slow unit; by default, a response is dropped after 900 ms
		pass(t, bus, answer, conn, answer)
	})
}

// newStick creates a simulated stick. It returns the device side of its PTY, and a rule that publishes it.
func newStick(t *testing.T, name string, rule map[string]any) (io.ReadWriter, map[string]any) {
	stick, path, err := publish.OpenSimulatedPTY()
	if err != nil {
		t.Fatal(err)
	}
	late := time.AfterFunc(wait.Limit, func() { stick.Close() })
	t.Cleanup(func() {
		late.Stop()
		stick.Close()
	})
	rule["name"], rule["match"] = name, map[string]any{"path": path}
	return stick, rule
}

// hardwareOf waits until the agent has the device, and returns its Spec.Hardware.
func hardwareOf(t *testing.T, name string) string {
	t.Helper()
	var hardware string
	wait.For(t, "the agent to have "+name, func() error {
		found, err := client.New(client.Config{}).Resolve(t.Context(), name)
		if err == nil {
			hardware = serialdevice.HardwareAtNodeID(found.Device)
		}
		return err
	})
	return hardware
}

// reservePort returns a TCP port that the kernel will not assign automatically. A listener can still bind to it
// explicitly.
func reservePort(t *testing.T) int32 {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { unix.Close(fd) })
	err = errors.Join(unix.Bind(fd, &unix.SockaddrInet4{}), unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1))
	address, nameErr := unix.Getsockname(fd)
	if err := errors.Join(err, nameErr); err != nil {
		t.Fatal(err)
	}
	return int32(address.(*unix.SockaddrInet4).Port)
}

// dialPort connects as soon as the port is open.
func dialPort(t *testing.T, port int32) net.Conn {
	t.Helper()
	var conn net.Conn
	wait.For(t, "the port to open", func() (err error) {
		conn, err = net.Dial("tcp", fmt.Sprintf("127.0.0.1:%d", port))
		return err
	})
	t.Cleanup(func() { conn.Close() })
	conn.SetDeadline(time.Now().Add(wait.Limit))
	return conn
}

// pass writes sent to one end, and checks that want arrives at the other.
func pass(t *testing.T, from io.Writer, sent string, to io.Reader, want string) {
	t.Helper()
	if _, err := io.WriteString(from, sent); err != nil {
		t.Fatal(err)
	}
	receive(t, to, want)
}

func receive(t *testing.T, from io.Reader, want string) {
	t.Helper()
	have := make([]byte, len(want))
	if n, err := io.ReadFull(from, have); err != nil || !bytes.Equal(have, []byte(want)) {
		t.Fatalf("read % x, %v; want % x", have[:n], err, want)
	}
}
