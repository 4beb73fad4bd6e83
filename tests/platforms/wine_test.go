package platforms

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/wait"
)

// windowsLab is a Windows host under Wine, and a Linux host with the stick "esp".
type windowsLab struct {
	network *lab.Network
	wine    *lab.Wine
	linux   *lab.Agent
	secret  string
	esp     *lab.TTY
	meter   *lab.UART // an echoing device on the Windows host
}

// TestWindows runs the Windows build as a service under Wine, in a cluster with Linux hosts. Each subtest depends
// on the previous ones.
func TestWindows(t *testing.T) {
	t.Parallel()
	w := windowsLab{network: lab.NewNetwork(t, "desk", "linux", "neighbour"), secret: lab.NewSecret(t), esp: lab.NewTTY(t)}
	w.meter = lab.NewUART(t, 0, func(e lab.UARTEvent) []byte { return []byte(e.Bytes) })
	// The neighbour can find the cluster only through the LAN that it shares with the Windows host.
	w.network.AddLink(t, "eth1", map[string]netip.Prefix{"desk": netip.MustParsePrefix("10.94.0.1/24"), "neighbour": netip.MustParsePrefix("10.94.0.2/24")})
	w.wine = lab.StartWine(t, w.network.Host("desk"), w.meter)
	w.linux = lab.StartAgent(t, w.network.Host("linux"), "linux", w.secret, lab.Settings{"devices": lab.Device("esp", w.esp.Path)})

	for _, scenario := range []struct {
		name string
		play func(*testing.T)
	}{
		{"join", w.join}, {"pyserial on a COM port", w.pyserialOnCOM}, {"outage and replug", w.outageAndReplug}, {"Linux stick", w.linuxStick},
		{"console", w.console}, {"gateway", w.gateway}, {"Modbus", w.modbus}, {"commands", w.commands}, {"LAN", w.lan}, {"service", w.service},
		{"demo", func(t *testing.T) { w.says(t, "demo --once", observe.DemoByTCP) }},
	} {
		if !t.Run(scenario.name, scenario.play) && scenario.name == "join" {
			return
		}
	}
}

// says runs serialspan.exe, which must succeed and print all of want.
func (w windowsLab) says(t *testing.T, command string, want ...string) string {
	t.Helper()
	out, err := w.wine.Run(w.wine.Program, strings.Fields(command)...)
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("> serialspan %s\n%s", command, out)
	for _, text := range want {
		if !strings.Contains(strings.Join(strings.Fields(out), " "), text) {
			t.Errorf("the output lacks %q", text)
		}
	}
	return out
}

// refuses runs serialspan.exe, which must fail and say why.
func (w windowsLab) refuses(t *testing.T, command, why string) {
	t.Helper()
	out, err := w.wine.Run(w.wine.Program, strings.Fields(command)...)
	t.Logf("> serialspan %s\n%s", command, out)
	if err == nil || !strings.Contains(strings.Join(strings.Fields(out), " "), why) {
		t.Errorf("the error is %v, want one with %q", err, why)
	}
}

// awaits runs serialspan.exe until its output matches.
func (w windowsLab) awaits(t *testing.T, command, pattern string) {
	t.Helper()
	wait.For(t, pattern+" in "+command, wait.Every(300*time.Millisecond, func() error {
		if out, _ := w.wine.Run(w.wine.Program, strings.Fields(command)...); !regexp.MustCompile(pattern).MatchString(out) {
			return errors.New(out)
		}
		return nil
	}))
}

// sees waits until the Linux host reports the device in the given state.
func (w windowsLab) sees(t *testing.T, device string, state registry.State) {
	t.Helper()
	wait.For(t, fmt.Sprintf("%s to be %s", device, state), func() error {
		all, err := w.linux.Client().Devices(t.Context())
		for _, d := range all {
			if d.Name == device && d.State == state {
				return nil
			}
		}
		return fmt.Errorf("devices are %+v, %v", all, err)
	})
}

// addRule edits the configuration of the running service.
func (w windowsLab) addRule(t *testing.T, rule string) {
	t.Helper()
	path := w.wine.Path("ProgramData/SerialSpan/serialspan.yaml")
	text, err := os.ReadFile(path)
	if err == nil {
		err = identity.ReplaceFile(path, bytes.Replace(text, []byte("  rules:\n"), []byte("  rules:\n    - "+rule+"\n"), 1))
	}
	if err != nil {
		t.Fatal(err)
	}
}

func (w windowsLab) dial(t *testing.T, host, address string) (conn net.Conn) {
	t.Helper()
	if err := w.network.Host(host).Do(func() (err error) { conn, err = net.Dial("tcp", address); return err }); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(wait.Limit))
	return conn
}

// awaitText reads until it has received text, and returns everything read.
func awaitText(t *testing.T, from lab.End, text string) string {
	t.Helper()
	_ = from.SetDeadline(time.Now().Add(wait.Limit))
	var have []byte
	for buffer := make([]byte, 1); !strings.Contains(string(have), text); have = append(have, buffer[0]) {
		if _, err := io.ReadFull(from, buffer); err != nil {
			t.Fatalf("wait for %q: %v, after %q", text, err, have)
		}
	}
	return string(have)
}

func (w windowsLab) join(t *testing.T) {
	w.refuses(t, "status", "no agent at")
	invitation, err := w.linux.Client().Invite(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	w.says(t, "join "+invitation.Code+" --name desk --start")
	w.awaits(t, "devices", `esp +linux .*available`)
	if _, err := os.Stat(w.wine.Path("Program Files/SerialSpan/serialspan.exe")); err != nil {
		t.Errorf("the service has no copy of the program: %v", err)
	}
	// Wine maps access control lists to file modes.
	for _, name := range []string{"cluster.secret", "state", "serialspan.log"} {
		if info, err := os.Stat(w.wine.Path("ProgramData/SerialSpan/" + name)); err != nil || info.Mode()&0o007 != 0 {
			t.Errorf("%s is not private: %v, %v", name, info, err)
		}
	}
}

// pyserialSteps sets each state of DTR and RTS, and sends a line that names it. The device echoes.
const pyserialSteps = `import serial, sys, time
s = serial.serial_for_url(sys.argv[1] + "?timeout=30", 19200, 7, "E", timeout=30)
def say(text):
    s.write(text.encode() + b"\n")
    assert s.readline() == text.encode() + b"\n"
for dtr, rts in (0, 1), (1, 0), (0, 0), (1, 1):
    s.dtr, s.rts = dtr, rts
    say("dtr=%d rts=%d" % (dtr, rts))
while not s.cts:
    time.sleep(0.05)
s.send_break(0.05)
s.rtscts = True
say("flow")
print("waiting", flush=True)
time.sleep(600)`

func (w windowsLab) pyserialOnCOM(t *testing.T) {
	w.wine.Plug(lab.Stick{ID: `USB\VID_1A86&PID_7523\5&2B5C7E&0&2`, Product: "USB Serial"}, "COM5", w.meter.Path)
	w.awaits(t, "ports", "COM5 .*USB Serial")
	w.refuses(t, "publish COM6", "no such serial port")
	w.says(t, "publish com5 --name meter", "COM5")
	w.sees(t, "meter", client.DeviceAvailable)
	w.says(t, "devices", "identified only by COM number (no unique serial number): meter")

	w.linux.MustRun("attach", "meter", "--rfc2217", "127.0.0.1:7000")
	program := lab.Run(t, w.network.Host("linux"), lab.PythonWithSerial(t), "-c", pyserialSteps, "rfc2217://127.0.0.1:7000")
	wait.For(t, "pyserial to finish", func() error {
		if strings.Contains(program.Output(), "waiting") {
			return nil
		}
		if len(receivedBy(w.meter)) >= 4 {
			w.meter.SetInputs(unix.TIOCM_CTS)
		}
		return errors.New(program.Output())
	})

	want := line.Settings{Baud: 19200, DataBits: 7, Parity: line.ParityEven}
	lines := receivedBy(w.meter)
	for text, outputs := range map[string]line.ModemLines{"dtr=0 rts=1": line.RTS, "dtr=1 rts=0": line.DTR, "dtr=0 rts=0": 0, "dtr=1 rts=1": line.DTR | line.RTS} {
		e, ok := lines[text]
		if t.Logf("%q came with %v and the outputs %v", text, e.Line, e.Modem); !ok || e.Line != want || e.Modem != outputs {
			t.Errorf("%q (received: %t) had settings %v and outputs %v, want %v and %v", text, ok, e.Line, e.Modem, want, outputs)
		}
	}

	hasBreak := false
	for _, e := range w.meter.History() {
		hasBreak = hasBreak || e.Break
	}
	if modes, _ := w.meter.Modes(); modes.Cflag&unix.CRTSCTS == 0 || !hasBreak {
		t.Errorf("RTS/CTS is on: %v, and a break came: %v; want both", modes.Cflag&unix.CRTSCTS != 0, hasBreak)
	}
}

// receivedBy returns the lines that a UART has received, each with the event that completed it.
func receivedBy(u *lab.UART) map[string]lab.UARTEvent {
	lines, text := map[string]lab.UARTEvent{}, ""
	for _, e := range u.History() {
		text += e.Bytes
		if whole, rest, ok := strings.Cut(text, "\n"); ok {
			lines[whole], text = e, rest
		}
	}
	return lines
}

func (w windowsLab) outageAndReplug(t *testing.T) {
	stick := lab.Stick{ID: `USB\VID_0403&PID_6001\AB0K7Q2M`, Product: "FT232R USB UART", PortID: `FTDIBUS\VID_0403+PID_6001+AB0K7Q2MA\0000`}
	lock := lab.NewTTY(t)
	w.wine.Plug(stick, "COM12", lock.Path)
	w.addRule(t, `{match: {serial: AB0K7Q2M}, name: lock, hold: 3m}`)
	w.sees(t, "lock", client.DeviceAvailable)
	w.says(t, "resolve lock", "0403:6001 AB0K7Q2M 00 COM12")

	w.linux.MustRun("attach", "lock", "--tcp", "127.0.0.1:7001", "--hangup=outage") // a replug is a loss of power
	program := w.dial(t, "linux", "127.0.0.1:7001")
	greet := func(device *lab.TTY) {
		fmt.Fprint(program, "hello")
		awaitText(t, device, "hello")
		lab.Exchange(t, program, device, 64<<10)
	}
	greet(lock)

	const parts, size = 100, 100 << 10 // parts are 0.1 s apart; the network is down from part 10 to part 90
	var all sync.WaitGroup
	var releases []chan struct{}
	for i, ends := range [][2]lab.End{{program, lock}, {lock, program}} {
		stream, released := lab.NewStream([]string{"to the COM port", "from the COM port"}[i], uint64(i), size), make(chan struct{}, parts)
		releases = append(releases, released)
		_ = ends[0].SetDeadline(time.Now().Add(wait.Limit))
		for _, half := range []func() error{func() error { return stream.Send(ends[0], parts, released) }, func() error { return stream.Receive(ends[1]) }} {
			all.Go(func() {
				if err := half(); err != nil {
					t.Error(err)
				}
			})
		}
	}
	release := func(count int) {
		for range count {
			releases[0] <- struct{}{}
			releases[1] <- struct{}{}
			lab.Pass(t, 100*time.Millisecond)
		}
	}

	release(10)
	mend, began := w.network.Cut(t, w.network.Host("desk"), lab.Drop), time.Now()
	release(80)
	mend()
	outage := time.Since(began)
	release(10)
	if all.Wait(); t.Failed() {
		return
	}
	t.Logf("%d bytes have passed each way, none lost or doubled, with an outage of %.1f s", size, outage.Seconds())

	// Bytes count as sent up to 0.5 s after they have left the driver. An earlier unplug is a loss, and ends the connection.
	lab.Pass(t, time.Second)
	lock.HangUp()
	w.wine.Unplug("COM12")
	w.sees(t, "lock", client.DeviceAway)
	lock = lab.NewTTY(t)
	w.wine.Plug(stick, "COM13", lock.Path)
	w.sees(t, "lock", client.DeviceInUse)
	greet(lock) // the program's existing connection must still work after the replug
	w.awaits(t, "resolve lock", "AB0K7Q2M 00 COM13")
	w.wine.Unplug("COM13")
	lock.HangUp()
}

func (w windowsLab) linuxStick(t *testing.T) {
	url := regexp.MustCompile(`rfc2217://127\.0\.0\.1:\d+`).FindString(w.says(t, "attach esp", "rfc2217://127.0.0.1:", "Any user on this host can connect to it"))
	program := lab.Run(t, w.network.Host("desk"), lab.PythonWithSerial(t), "-c", `import serial, sys
s = serial.serial_for_url(sys.argv[1] + "?timeout=30", 921600, timeout=60)
s.write(b"question")
print(s.readline())`, url)
	awaitText(t, w.esp, "question")
	fmt.Fprint(w.esp, "answer\n")
	wait.For(t, "the answer", func() error {
		if !strings.Contains(program.Output(), `b'answer\n'`) {
			return errors.New(program.Output())
		}
		return nil
	})
	w.says(t, "detach esp")
	w.sees(t, "esp", client.DeviceAvailable)
}

func (w windowsLab) console(t *testing.T) {
	screen := lab.NewTTY(t)
	terminal, err := os.OpenFile(screen.Path, os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer terminal.Close()
	if err := unix.IoctlSetWinsize(int(terminal.Fd()), unix.TIOCSWINSZ, &unix.Winsize{Row: 30, Col: 120}); err != nil {
		t.Fatal(err)
	}

	ctx, cancel := context.WithTimeout(t.Context(), wait.Limit)
	defer cancel()
	console := w.wine.Command(ctx, w.wine.Program, "console", "esp")
	console.Stdin, console.Stdout, console.Stderr, console.SysProcAttr = terminal, terminal, terminal, &syscall.SysProcAttr{Setsid: true, Setctty: true}
	if err := console.Start(); err != nil {
		t.Fatal(err)
	}

	shown := awaitText(t, screen, "connected")
	fmt.Fprint(screen, "typed ä\x1a.") // Ctrl-Z must be passed on, not treated as EOF
	awaitText(t, w.esp, "typed ä\x1a.")
	fmt.Fprint(w.esp, "answered\r\n")
	shown += awaitText(t, screen, "answered")
	fmt.Fprint(screen, "\x01\x18") // Ctrl-A, Ctrl-X
	if err := console.Wait(); err != nil {
		t.Errorf("the console has ended with %v", err)
	}
	t.Logf("the screen: %s", strings.Join(strings.Fields(regexp.MustCompile(`\x1b\[[?\d;]*[a-zA-Z]`).ReplaceAllString(shown, " ")), " "))
}

// listen starts a TCP listener on the Linux host, and returns its address and a function that accepts a client.
func (w windowsLab) listen(t *testing.T) (address string, accept func() net.Conn) {
	t.Helper()
	host := w.network.Host("linux")
	var listener *net.TCPListener
	if err := host.Do(func() (err error) {
		listener, err = net.ListenTCP("tcp", &net.TCPAddr{IP: host.Addr.AsSlice()})
		return err
	}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	return listener.Addr().String(), func() net.Conn {
		_ = listener.SetDeadline(time.Now().Add(wait.Limit))
		conn, err := listener.Accept()
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close() })
		return conn
	}
}

func (w windowsLab) gateway(t *testing.T) {
	address, accept := w.listen(t)
	w.says(t, "publish tcp://"+address+" --name gateway")
	w.says(t, "attach gateway --tcp 127.0.0.1:7002")
	w.refuses(t, "attach esp --tcp 127.0.0.1:7002", "7002")
	gateway, program := accept(), w.dial(t, "desk", "127.0.0.1:7002")
	fmt.Fprint(program, "hello")
	awaitText(t, gateway, "hello")
	lab.Exchange(t, program, gateway, 64<<10)
	w.says(t, "detach gateway")
	w.says(t, "unpublish gateway")
	w.says(t, "publish tcp://"+w.network.Host("linux").Addr.String()+":9 --name closed")
	w.awaits(t, "resolve closed", "refus")
	w.says(t, "unpublish closed")
}

func (w windowsLab) modbus(t *testing.T) {
	inverter := lab.NewTTY(t)
	w.wine.Plug(lab.Stick{ID: `USB\VID_067B&PID_2303\5&2B5C7E&0&3`}, "COM7", inverter.Path)
	w.addRule(t, `{match: {path: '\\.\com7'}, name: inverter, protocol: modbus, modbus: {timeout: 30s}}`)
	w.awaits(t, "devices", `inverter +desk .*available`)
	w.says(t, "attach inverter --modbus 127.0.0.1:5020 --answer-within 1m")
	program := w.dial(t, "desk", "127.0.0.1:5020")
	fmt.Fprint(program, "\x00\x07\x00\x00\x00\x06\x01\x03\x00\x00\x00\x01") // unit 1, register 0
	awaitText(t, inverter, "\x01\x03\x00\x00\x00\x01\x84\x0a")
	fmt.Fprint(inverter, "\x01\x03\x02\x00\x2a\x39\x9b")
	awaitText(t, program, "\x00\x07\x00\x00\x00\x05\x01\x03\x02\x00\x2a")
	w.says(t, "detach inverter")
	w.wine.Unplug("COM7")
	w.awaits(t, "status", "COM7 does not exist")
}

func (w windowsLab) commands(t *testing.T) {
	w.says(t, "nodes", "linux", "desk")
	w.awaits(t, "events", "lock")
	w.says(t, "invite", "serialspan join")
	w.says(t, "signal meter dtr=off rts=off")
	w.awaits(t, "doctor", `COM7 does not exist`)
	w.says(t, "attachments")
	w.says(t, "sessions")

	w.refuses(t, "agent --set control.mode=0666", "has no effect on Windows")
	w.awaits(t, "agent", "is already running on this host") // retry, because this message needs a response from the first agent within 1 s
	w.refuses(t, `agent --set devices.rules=[{"match":{"manufacturer":"acme"}}]`, "match.manufacturer: is not available on this system")
	w.refuses(t, "agent --socket other --set mesh.listen=:0", "another agent is using it")

	page := w.dial(t, "desk", "127.0.0.1:9646")
	fmt.Fprint(page, "GET / HTTP/1.0\r\nHost: localhost\r\n\r\n")
	awaitText(t, page, "</html>")

	ctx, cancel := context.WithCancel(t.Context())
	screen := lab.NewTTY(t)
	monitor := w.wine.Command(ctx, w.wine.Program, "monitor", "esp")
	monitor.Stdout = lab.OpenTTY(t, screen.Path)
	if err := monitor.Start(); err != nil {
		t.Fatal(err)
	}
	defer monitor.Wait()
	defer cancel()

	wait.For(t, "the monitor's session", func() error {
		all, err := w.linux.Client().Sessions(t.Context())
		if !slices.ContainsFunc(all, func(s client.Session) bool { return s.Kind == "monitor" }) {
			return fmt.Errorf("sessions are %+v, %v", all, err)
		}
		return nil
	})
	fmt.Fprint(w.esp, "overheard\n")
	awaitText(t, screen, "overheard")
}

func (w windowsLab) lan(t *testing.T) {
	neighbour := lab.StartAgent(t, w.network.Host("neighbour"), "neighbour", w.secret, lab.Settings{"mesh": lab.Settings{"lan": true}})
	neighbour.WaitDevice("meter")
}

func (w windowsLab) service(t *testing.T) {
	sc := func(verb string, state registry.State) {
		if _, err := w.wine.Run("net", verb, "serialspan"); err != nil {
			t.Fatal(err)
		}
		w.sees(t, "meter", state)
		if verb == "stop" {
			w.wine.AwaitEnd("serialspan")
		}
		t.Logf("after \"net %s serialspan\" the Linux host has meter as %s", verb, state)
	}

	sc("stop", client.DeviceAway)
	w.refuses(t, "status", "Start-Service serialspan")

	secret := w.wine.Path("ProgramData/SerialSpan/cluster.secret")
	if err := os.Chmod(secret, 0o644); err != nil {
		t.Fatal(err)
	}
	w.refuses(t, "agent", `"C:\ProgramData\SerialSpan\cluster.secret": its access list includes Everyone, so others can read it`)
	if err := os.Chmod(secret, 0o600); err != nil {
		t.Fatal(err)
	}

	sc("start", client.DeviceAvailable)
	w.says(t, "service install", "the service is running") // reinstalling acts as an update
	w.sees(t, "meter", client.DeviceAvailable)
	w.says(t, "separate --force --name study", "now a separate member: study") // restarts the agent within the same process
	w.awaits(t, "devices", `esp +linux .*available`)

	w.says(t, "service uninstall", "removed the service")
	w.refuses(t, "status", `start it with "serialspan agent"`)
	if _, err := os.Stat(w.wine.Path("Program Files/SerialSpan")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("stat of the install directory after the uninstall = %v, want it not to exist", err)
	}
	if log := w.wine.Log(); strings.Count(log, "agent stopped") != 4 {
		t.Errorf("the log does not have four clean stops:\n%s", log)
	}
}
