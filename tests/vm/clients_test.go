package vm

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/nodejs"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/internal/traffic"
	"github.com/serialspan/serialspan/tests/internal/usbip"
	"github.com/serialspan/serialspan/tests/internal/usbip/chip"
	"github.com/serialspan/serialspan/tests/internal/vm"
	"github.com/serialspan/serialspan/tests/internal/vmagent"
	"github.com/serialspan/serialspan/tests/wait"
)

// clientStick is an echoing device in the VM, used by programs on the test host.
type clientStick struct {
	name    string
	end     lab.End
	history func() ([]usbip.Change, error)
}

// TestClients runs third-party programs against devices with real drivers, and checks that their settings reach
// the device.
//
//	program ─ PTY or rfc2217:// ─ agent consumer ═══ agent in the guest ─ driver ─ device
func TestClients(t *testing.T) {
	t.Parallel()
	lab.NeedTools(t, "node", "npm", "picocom", "socat", "stty")
	secret := lab.NewSecret(t)
	consumer, join := vmagent.StartConsumer(t, secret)
	v := vm.Start(t, vm.Config{
		Name: "garage", Files: vmagent.Files(t, secret), NICs: []vm.NIC{vm.UserNet()}, USBIP: true, Disk: vm.NewDisk(t),
		Sticks: []vm.Stick{{ID: "a", Serial: "LAB-A1", Port: "1"}},
	})
	sticks := echoingSticks(t, v)
	edge := vmagent.Start(t, v, "garage", lab.Settings{
		"cluster": join,
		"devices": lab.Settings{"rules": []lab.Settings{
			{"match": lab.Settings{"vid": "0403"}, "name": "ftdi", "line": "9600n81"},
			{"match": lab.Settings{"vid": "2341"}, "name": "acm", "line": "9600n81"},
			{"match": lab.Settings{"vid": "10c4"}, "name": "cp2102", "line": "9600n81"},
		}},
	})

	for _, s := range sticks {
		t.Run(s.name, func(t *testing.T) {
			observe.WaitDeviceState(t, consumer.Client(), s.name, client.DeviceAvailable)
			link := filepath.Join(consumer.Dir, s.name)
			consumer.MustRun("attach", s.name, "--pty", link)
			changeBauds(t, consumer, s, link)
			if s.name == "cp2102" { // this chip also records flow control
				useTerminalPrograms(t, consumer, s, link)
			}
			consumer.MustRun("detach", link)
		})
	}

	edge.Stop(t)
}

// echoingSticks plugs in two more devices, and makes all three echo their input.
func echoingSticks(t *testing.T, v *vm.VM) []clientStick {
	t.Helper()
	acm, cp2102, ftdi := usbip.New(usbip.Config{}), usbip.New(usbip.Config{Kind: usbip.CP2102}), v.Stick("a")
	v.PlugUSB(acm)
	v.PlugUSB(cp2102)
	sticks := []clientStick{
		{"acm", acm, func() ([]usbip.Change, error) { return acm.History(), nil }},
		{"cp2102", cp2102, func() ([]usbip.Change, error) { return cp2102.History(), nil }},
		{"ftdi", ftdi, ftdi.History},
	}

	var all sync.WaitGroup
	for _, s := range sticks {
		all.Go(func() { _, _ = io.Copy(s.end, s.end) })
	}
	t.Cleanup(func() {
		for _, s := range sticks {
			_ = s.end.SetDeadline(time.Unix(1, 0))
		}
		all.Wait()
	})
	return sticks
}

// clientBlock is the number of bytes written at each baud rate. It exceeds what the driver accepts in one write.
const clientBlock = 6000

// changeBauds lets each client change the baud rate twice, and checks that every block of data arrives at the
// right rate.
func changeBauds(t *testing.T, consumer *lab.Agent, s clientStick, link string) {
	bauds := []string{"115200", "460800", "250000"}
	plain := []string{"115200n81", "460800n81", "250000n81"}
	address := lab.FreeTCP(t)
	consumer.MustRun("attach", s.name, "--rfc2217", address)
	modules, interpreter := nodejs.Modules(t), lab.PythonWithSerial(t)

	for _, c := range []struct {
		name string
		args []string
		want []string // expected line settings for each block
	}{
		{"node-serialport", []string{"node", "../clients/serialport.cjs", link}, plain},
		{"pyserial on the PTY", []string{interpreter, "../clients/pyserial.py", link}, plain},
		{"pyserial rfc2217", []string{interpreter, "../clients/pyserial.py", "rfc2217://" + address}, append(slices.Clone(plain), "250000e72")},
	} {
		t.Run(c.name, func(t *testing.T) {
			before, err := s.history()
			if err != nil {
				t.Fatal(err)
			}

			ctx, cancel := context.WithTimeout(t.Context(), wait.Limit)
			defer cancel()
			args := append(append(c.args, fmt.Sprint(clientBlock)), bauds...)
			cmd := exec.CommandContext(ctx, args[0], args[1:]...)
			cmd.Env = append(os.Environ(), "NODE_PATH="+modules)
			start := time.Now()
			if out, err := cmd.CombinedOutput(); err != nil {
				t.Errorf("run %v: %v\n%s", args, err, out)
			}
			t.Logf("it took %v", time.Since(start).Round(time.Millisecond))

			history, err := s.history()
			if err != nil {
				t.Fatal(err)
			}
			wantInOrder(t, history, len(before), c.want)
			// Time out before the 15 s hold expires, to prove that the close freed the device.
			wait.Within(t, "the device to be available", 10*time.Second, observe.CheckDeviceState(t, consumer.Client(), s.name, client.DeviceAvailable))
		})
	}
	consumer.MustRun("detach", address)
}

// wantInOrder checks that the device received each block at the expected line settings, and that the settings
// changed exactly at block boundaries. after is the length of the history before the client ran.
func wantInOrder(t *testing.T, history []usbip.Change, after int, want []string) {
	t.Helper()
	// Reduce the history to runs of bytes with the same settings.
	type stretch struct {
		from uint64
		line string
	}
	var heard []stretch
	for _, c := range history[max(0, after-1):] {
		c.Line.Flow = line.FlowNone
		now := stretch{c.After, c.Line.String()}
		if n := len(heard); n > 0 && heard[n-1].from == now.from {
			heard[n-1] = now // no data arrived with the previous settings
		} else if n == 0 || heard[n-1].line != now.line {
			heard = append(heard, now)
		}
	}

	var got []string
	for _, h := range heard {
		got = append(got, fmt.Sprintf("%s from byte %d", h.line, h.from))
	}

	// Ignore the settings before the first block and after the last.
	base := uint64(0)
	for i, h := range heard {
		if h.line == want[0] {
			base = h.from
			heard = heard[i:]
			break
		}
	}

	for i, w := range want {
		if i >= len(heard) || heard[i].line != w || heard[i].from != base+uint64(i)*clientBlock {
			t.Errorf("the device received %q; want blocks of %d bytes at %q", got, clientBlock, want)
			return
		}
	}
}

// useTerminalPrograms runs stty, picocom and socat on the PTY, and checks that their settings reach the device.
func useTerminalPrograms(t *testing.T, consumer *lab.Agent, s clientStick, link string) {
	t.Run("stty", func(t *testing.T) {
		app := lab.OpenTTY(t, link)
		consumer.WaitAttachment(link, client.AttachmentConnected)
		for _, row := range []struct {
			args, want string
			refused    bool // PTYs do not support the setting
		}{
			{args: "9600", want: "9600n81"},
			{args: "19200 cstopb crtscts", want: "19200n82/rtscts"},
			{args: "-crtscts ixon ixoff", want: "19200n82/xonxoff"},
			{args: "230400 -cstopb -ixon -ixoff", want: "230400n81"},
			{args: "cs7", want: "230400n81", refused: true},
			{args: "parenb", want: "230400n81", refused: true},
			{args: "57600 cs7 parenb", want: "57600n81", refused: true},
		} {
			out, err := stty(link, strings.Fields(row.args)...)
			if (err != nil) != row.refused {
				t.Errorf("stty %s: %v %s; want it refused: %v", row.args, err, out, row.refused)
			}
			waitLine(t, s, "stty "+row.args, row.want)
			talkEcho(t, app, "after stty "+row.args)
		}
		_ = app.Close()
	})

	t.Run("picocom", func(t *testing.T) {
		before, err := stty(link, "-g")
		if err != nil {
			t.Fatal(err)
		}

		terminal := lab.NewTTY(t)
		slave := lab.OpenTTY(t, terminal.Path)
		ctx, cancel := context.WithTimeout(t.Context(), wait.Limit)
		defer cancel()
		cmd := exec.CommandContext(ctx, "picocom", "--baud", "38400", "--quiet", link)
		cmd.Stdin, cmd.Stdout, cmd.Stderr = slave, slave, slave
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}

		waitLine(t, s, "picocom", "38400n81")
		talkEcho(t, terminal, "typed in picocom")
		const exit = "\x01\x18" // Ctrl-A Ctrl-X
		if _, err := io.WriteString(terminal, exit); err != nil {
			t.Fatal(err)
		}
		if err := cmd.Wait(); err != nil {
			t.Errorf("picocom: %v", err)
		}

		// picocom leaves HUPCL set on any tty, but must restore all other settings.
		if _, err := stty(link, "-hupcl"); err != nil {
			t.Error(err)
		}
		if after, err := stty(link, "-g"); err != nil || after != before {
			t.Errorf("termios after picocom = %q, %v; want %q", after, err, before)
		}
	})

	t.Run("socat", func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), wait.Limit)
		defer cancel()
		cmd := exec.CommandContext(ctx, "socat", "-t", "0.1", "-", "FILE:"+link+",rawer,b115200")
		cmd.WaitDelay = time.Second
		output := &lab.Buffer{}
		cmd.Stdout, cmd.Stderr = output, output
		stdin, err := cmd.StdinPipe()
		if err == nil {
			err = cmd.Start()
		}
		if err != nil {
			t.Fatal(err)
		}

		waitLine(t, s, "socat", "115200n81")
		const said = "through socat\x00\x11\x13\xff\r\n"
		if _, err := io.WriteString(stdin, said); err != nil {
			t.Fatal(err)
		}
		wait.For(t, "the echo in socat", func() error {
			if got := output.String(); got != said {
				return fmt.Errorf("socat printed %q, want %q", got, said)
			}
			return nil
		})

		_ = stdin.Close()
		if err := cmd.Wait(); err != nil {
			t.Errorf("socat: %v\n%s", err, output)
		}
	})

	// Setting changes must still reach the device after all these programs.
	app := lab.OpenTTY(t, link)
	if out, err := stty(link, "4800"); err != nil {
		t.Errorf("stty 4800: %v %s", err, out)
	}
	waitLine(t, s, "stty after all", "4800n81")
	talkEcho(t, app, "after all")
	_ = app.Close()
}

func stty(link string, args ...string) (string, error) {
	out, err := exec.Command("stty", append([]string{"-F", link}, args...)...).CombinedOutput()
	return strings.TrimSpace(string(out)), err
}

// waitLine waits until the device has the line settings.
func waitLine(t *testing.T, s clientStick, why, want string) {
	t.Helper()
	wait.For(t, "the settings at the device: "+why, func() error {
		history, err := s.history()
		if err != nil {
			return err
		}
		var state chip.State
		if n := len(history); n > 0 {
			state = history[n-1].State
		}
		if got := state.Line.String(); got != want {
			return errors.New("they are " + got + ", want " + want)
		}
		return nil
	})
}

// talkEcho sends text to an echoing device, and checks that it comes back.
func talkEcho(t *testing.T, app lab.End, text string) {
	t.Helper()
	if err := app.SetDeadline(time.Now().Add(traffic.TripTime)); err != nil {
		t.Fatal(err)
	}
	if err := traffic.Pass(app, app, text); err != nil {
		t.Errorf("echo of %q: %v", text, err)
	}
}
