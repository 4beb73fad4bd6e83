package agent_test

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/capture"
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/meshtest"
	"github.com/serialspan/serialspan/tests/wait"
)

// modemPort is an echo port that records modem line changes and breaks.
type modemPort struct {
	*echo
	notes *notes
}

type notes struct {
	mu   sync.Mutex
	text []string
}

func (n *notes) add(text string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.text = append(n.text, text)
}

func (n *notes) String() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return strings.Join(n.text, " ")
}

func (m *modemPort) SetModem(mask, on line.ModemLines) error {
	m.notes.add(mask.String() + "=" + on.String())
	return nil
}

func (m *modemPort) Modem() (line.ModemLines, error) { return 0, nil }

func (m *modemPort) SetBreak(to line.Drive) error {
	m.notes.add("break=" + to.String())
	return nil
}

// Signal changes the modem lines of a remote device, but only for hosts that the device's rule allows.
func TestSignal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newClusterFixture(t, meshtest.Link{Delay: 10 * time.Millisecond})
		cloud := f.start(&node{name: "cloud"})
		through := []string{cloud.addr.String()}
		noted := &notes{}
		friend := f.start(&node{name: "friend", join: through})
		edge := f.start(&node{name: "edge", join: through, change: func(c *configs.Config) {
			c.Devices.Rules[0].Allow = []string{friend.Status().ID.String()}
		}, open: func(spec publish.PortSpec) (publish.Port, error) {
			port, err := newEcho(spec)
			return &modemPort{port.(*echo), noted}, err
		}})
		f.net.WaitFor(5*time.Second, "all to resolve the stick", func() bool {
			return friend.resolves("edge-stick")() && cloud.resolves("edge-stick")()
		})

		start := time.Now()
		if _, err := friend.Signal(t.Context(), "edge-stick", []string{"dtr=off", "rts=on", "break=250ms"}); err != nil {
			t.Fatal(err)
		}
		if took := time.Since(start); took < 250*time.Millisecond || took > time.Second {
			t.Errorf("Signal took %v, want 250ms to 1s", took)
		}
		if have, want := noted.String(), "dtr+rts=rts break=on break=off"; have != want {
			t.Errorf("the port saw %s, want %s", have, want)
		}

		for _, test := range []struct {
			name   string
			node   *node
			device string
			words  []string
			code   client.Code
		}{
			{"who is not allowed", cloud, "edge-stick", []string{"dtr=on"}, client.Refused},
			{"nonsense", friend, "edge-stick", []string{"cts=on"}, client.Invalid},
			{"no such device", friend, "edge-stone", []string{"dtr=on"}, client.NotFound},
			{"a replug of what is not on USB", friend, "edge-stick", []string{"reset=replug"}, client.Unsupported},
			{"no such recipe", friend, "edge-stick", []string{"reset=bootloader"}, client.NotFound},
		} {
			if _, err := test.node.Signal(t.Context(), test.device, test.words); !errors.Is(err, test.code) {
				t.Errorf("%s: Signal returned %v, want %v", test.name, err, test.code)
			}
		}

		edge.crash()
		if _, err := friend.Signal(t.Context(), "edge-stick", []string{"dtr=on"}); !errors.Is(err, client.Away) {
			t.Errorf("Signal with the owner offline: got %v, want Away", err)
		}
	})
}

// Nodes reports another member's clock skew, and when it was last heard from.
func TestNodesShowsSkew(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newClusterFixture(t, meshtest.Link{})
		cloud := f.start(&node{name: "cloud"})
		edge := f.start(&node{name: "edge", join: []string{cloud.addr.String()}})
		wait.InVirtualTime(t, time.Minute, "the skew to be known", func() bool {
			for _, n := range cloud.Nodes() {
				if n.ID == edge.Status().ID && n.Skew != nil {
					return n.Heard != nil && *n.Skew == 0
				}
			}
			return false
		})
	})
}

// A host that has the cluster secret but is not on the allowlist is refused. Adding it to the list admits it
// without a restart.
func TestAdmission(t *testing.T) {
	f := newLoopbackFixture(t, base)
	f.start()
	outside := newLoopbackFixture(t, strings.Replace(base, "name: garage", "name: attic", 1)+"cluster: {join: ['"+f.Status().Listen+"']}\n")
	data, err := os.ReadFile(filepath.Join(f.dir, "cluster.secret"))
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(outside.dir, "cluster.secret"), data, 0o600); err != nil {
		t.Fatal(err)
	}

	other := identity.FromSeed([32]byte{1}).ID().String()
	listen := f.Status().Listen
	f.stop()
	listed := strings.Replace(base, "127.0.0.1:0", listen, 1) + "cluster: {admission: allowlist, allow: [" + other + "]}\n"
	f.write(listed)
	f.start()

	outside.start()
	wait.Until(t, "it is refused", outside.showsProblem("not admitted"))
	if n := f.Status().Members; n != 1 {
		t.Errorf("the cluster has %d members, want 1", n)
	}

	f.write(strings.Replace(listed, other, other+", "+outside.Status().ID.String(), 1))
	wait.Until(t, "it is admitted", func() bool { return f.Status().Members == 2 })
	if p := f.problem("restart the agent"); p != "" {
		t.Errorf("adding a host to the list must not need a restart, but status reports: %s", p)
	}

	f.write(listed)
	wait.Until(t, "a member taken off the list wants a restart", f.showsProblem("cluster.allow: changed; restart the agent"))
}

// A rule can use a profile from devices.profiles_dir. Errors point to the setting or file that is wrong.
func TestProfiles(t *testing.T) {
	meter := `profiles: [{name: my-meter, title: Meter, match: [{vid: "ffff", pid: "0001"}], kind: meter, line: 9600n81, sources: ["here"]}]`
	rules := "devices:\n  profiles_dir: $DIR/profiles\n  rules:\n    - match: {path: " + tty(t) + "}\n      profile: my-meter\n"
	f := newLoopbackFixture(t, base+rules)
	dir := filepath.Join(f.dir, "profiles")
	file := filepath.Join(dir, "meter.yaml")

	if err := f.make(""); err == nil || !strings.Contains(err.Error(), f.expand("serialspan.yaml:5: devices.profiles_dir: ")) {
		t.Errorf("missing directory: got %v, want an error at devices.profiles_dir", err)
	}

	if err := errors.Join(os.Mkdir(dir, 0o755), os.WriteFile(file, []byte("profiles: [{nam: x}]"), 0o644)); err != nil {
		t.Fatal(err)
	}
	if err := f.make(""); err == nil || !strings.Contains(err.Error(), file+":1: ") {
		t.Errorf("invalid profile: got %v, want an error with the file and line", err)
	}

	if err := os.WriteFile(file, []byte(meter), 0o644); err != nil {
		t.Fatal(err)
	}
	f.start()
	wait.Until(t, "the device is there", func() bool {
		devices := f.Devices()
		return len(devices) == 1 && devices[0].Name == "garage-meter" && devices[0].Kind == "meter" && devices[0].Line == "9600n81" && devices[0].Profile == "my-meter"
	})

	f.write(strings.Replace(base+rules, "my-meter", "my-mater", 1))
	wait.Until(t, "the profile is missed", f.showsProblem(`devices.rules[0]: profile: "my-mater" is not a known profile`))
}

// RFC 2217 listeners can be created by command or in the configuration, and respond to Telnet negotiation.
func TestRFC2217(t *testing.T) {
	text := base + "devices: {rules: [{match: {path: " + tty(t) + "}, name: one}]}\n"
	f := newLoopbackFixture(t, text)
	f.start()

	made, err := f.ctl.Attach(t.Context(), client.AttachmentSpec{Device: "one", RFC2217: "127.0.0.1:0", Line: line.Settings{Baud: 9600, DataBits: 7, Parity: line.ParityEven}})
	if err != nil || made.Kind != client.KindRFC2217 {
		t.Fatalf("Attach returned %+v, %v; want an RFC 2217 attachment", made, err)
	}
	if _, err := f.ctl.Attach(t.Context(), client.AttachmentSpec{Device: "one", TCP: made.Where}); !errors.Is(err, client.Exists) {
		t.Errorf("raw TCP at the same address: got %v, want Exists", err)
	}
	again, err := f.ctl.Attach(t.Context(), client.AttachmentSpec{Device: "one", RFC2217: made.Where, Line: line.Settings{Baud: 300, DataBits: 8}})
	if err != nil || again.Where != made.Where {
		t.Errorf("attach with different line settings: got %+v, %v; want the same address", again, err)
	}

	wait.Until(t, "the device can be had", func() bool {
		found, err := f.Resolve("one")
		return err == nil && found.Device.State == client.DeviceAvailable
	})
	conn, err := net.Dial("tcp", made.Where)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(wait.Limit))

	const iac, do, comPort = 255, 253, 44
	if _, err := conn.Write([]byte{iac, 251, comPort}); err != nil {
		t.Fatal(err)
	}
	var got []byte
	for !strings.Contains(string(got), string([]byte{iac, do, comPort})) {
		buf := make([]byte, 256)
		n, err := conn.Read(buf)
		if err != nil {
			t.Fatalf("read %v, then %v; want DO COM-PORT-OPTION", got, err)
		}
		got = append(got, buf[:n]...)
	}
	conn.Close()

	f.write(text + "attachments: [{device: one, rfc2217: '127.0.0.1:0'}]\n")
	wait.Until(t, "that of the file is there", func() bool { return len(f.Attachments()) == 2 })

	where := made.Where
	f.stop()
	f.start()
	wait.Until(t, "that of the command is there again", func() bool {
		for _, a := range f.Attachments() {
			if a.Where == where && a.Kind == client.KindRFC2217 && a.Origin == client.OriginCommand {
				return true
			}
		}
		return false
	})
}

// A monitor on a third host sees a session's traffic in both directions.
func TestMonitor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newClusterFixture(t, meshtest.Link{Delay: 10 * time.Millisecond})
		cloud := f.start(&node{name: "cloud"})
		through := []string{cloud.addr.String()}
		f.start(&node{name: "edge", join: through})
		user := f.start(&node{name: "user", join: through})
		f.net.WaitFor(5*time.Second, "all to resolve the stick", func() bool {
			return user.resolves("edge-stick")() && cloud.resolves("edge-stick")()
		})

		if _, err := cloud.Client().OpenMonitor(t.Context(), "edge-stone"); !errors.Is(err, client.NotFound) {
			t.Errorf("monitor an unknown device: got %v, want NotFound", err)
		}

		monitor, err := cloud.Client().OpenMonitor(t.Context(), "edge-stick")
		if err != nil {
			t.Fatal(err)
		}
		user.roundTrip(t, "edge-stick")

		seen := map[capture.Kind]int{}
		for seen[capture.FromDevice] < 64<<10+1 || seen[capture.ToDevice] < 64<<10+1 {
			e, err := monitor.Next()
			if err != nil {
				t.Fatal(err)
			}
			if e.Kind == capture.Gap {
				t.Fatalf("unexpected gap: %+v", e)
			}
			seen[e.Kind] += len(e.Data)
		}

		monitor.Close()
		if _, err := monitor.Next(); !errors.Is(err, net.ErrClosed) {
			t.Errorf("Next after Close: got %v, want ErrClosed", err)
		}
	})
}
