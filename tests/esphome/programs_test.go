package esphome

import (
	"context"
	"fmt"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/tests/internal/daemons"
	"github.com/serialspan/serialspan/tests/internal/esphometest"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/nodejs"
	"github.com/serialspan/serialspan/tests/internal/zigbeestick"
	"github.com/serialspan/serialspan/tests/internal/zigbeetest"
	"github.com/serialspan/serialspan/tests/internal/zwavetest"
	"github.com/serialspan/serialspan/tests/wait"
)

// backWithin is how soon after the end of a fault each port of the proxy must work again.
const backWithin = 10 * time.Second

// schemes are the two ways to each kind of device. The second is the control: ser2net on the firmware's host.
var schemes = []string{"esphome", "tcp"}

// program is a running program that uses one device.
type program struct {
	name, scheme string
	// isRadio says that the program's own timeouts decide when it works again. Those last up to 30 s after a lost frame.
	isRadio bool
	// watch returns a function that reports whether the program has succeeded since the call of watch.
	watch func() (hasSucceeded func() bool)
	wrong func() []string // the wrong values so far
}

// house has a meter, a console, a Zigbee stick and a Z-Wave stick behind each scheme, and a program for each.
type house struct {
	*site
	t        *testing.T
	firmware *esphometest.Device
	ttys     []map[esphometest.Port]string // indexed like schemes
	killers  []func()                      // end the processes of ser2net
	programs []program
}

// TestProxyPrograms runs mbpoll, pyserial, Z-Wave JS and zigbee-herdsman through the encrypted firmware and through a
// raw gateway. After each fault, the proxy's ports must work again within backWithin. Each program must recover, and
// those on the proxy must never get a wrong value.
func TestProxyPrograms(t *testing.T) {
	t.Parallel()
	lab.NeedTools(t, "node", "npm", "nft", "ser2net", "mbpoll")
	esphometest.Firmware(t)
	nodejs.Modules(t)
	nodejs.ZigbeeModules(t)

	faults := map[string]func(*house){
		"cut of 5 s":  func(h *house) { h.network.CutOff(h.t, h.esp, lab.Drop, 5*time.Second) },
		"cut of 40 s": func(h *house) { h.network.CutOff(h.t, h.esp, lab.Drop, 40*time.Second) },
		"reboot":      (*house).reboot,
	}
	var starting, playing sync.WaitGroup
	starting.Add(len(faults))
	for name, fault := range faults {
		playing.Go(func() { // t.Parallel would limit how many run at once
			started := sync.OnceFunc(starting.Done)
			defer started()
			t.Run(name, func(t *testing.T) {
				h := newHouse(t)
				h.awaitPrograms()
				started()
				starting.Wait() // startup is CPU-heavy, and would delay the other subtests' recovery

				h.awaitPrograms()
				fault(h)
				h.checkRecovery()
			})
		})
	}
	playing.Wait()
}

func newHouse(t *testing.T) *house {
	links := t.TempDir()
	var attachments []lab.Settings
	for i, scheme := range schemes {
		attachments = append(attachments,
			lab.Settings{"device": "meter-" + scheme, "pty": filepath.Join(links, "meter-"+scheme)},
			lab.Settings{"device": "console-" + scheme, "rfc2217": fmt.Sprint("127.0.0.1:", 7000+i)},
			lab.Settings{"device": "zigbee-" + scheme, "pty": filepath.Join(links, "zigbee-"+scheme)},
			lab.Settings{"device": "zwave-" + scheme, "pty": filepath.Join(links, "zwave-"+scheme)})
	}
	h := &house{site: newSite(t, attachments...), t: t}

	zigbee := zigbeetest.NewEmptyFixture(h.network, zigbeetest.Ways(zigbeestick.SiliconLabs, 1, "pty", "pty"))
	for i := range schemes {
		h.ttys = append(h.ttys, map[esphometest.Port]string{
			esphometest.RS485:   lab.NewModbusBus(t, 9600).Path,
			esphometest.Console: lab.NewEchoTTY(t).Path,
			esphometest.Zigbee:  zigbee.Plug(t, zigbee.Ways[i]),
			esphometest.ZWave:   zwavetest.StartStick(t, h.esp, nodejs.Modules(t), 5555+i).Path,
		})
	}
	h.firmware = esphometest.Start(t, h.esp, h.ttys[0])
	h.startControl()
	h.publish()

	zigbee.StartHost(t, []string{"ember=" + filepath.Join(links, "zigbee-esphome"), "ember=" + filepath.Join(links, "zigbee-tcp")})
	zwavePaths := []string{filepath.Join(links, "zwave-esphome"), filepath.Join(links, "zwave-tcp")}
	zwave := zwavetest.StartService(t, h.server.Host(), nodejs.Modules(t), zwavePaths)
	for i, scheme := range schemes {
		for _, p := range []program{
			h.startMbpoll(filepath.Join(links, "meter-"+scheme)), h.startPyserial(7000+i, scheme), herdsman(zigbee, i), zwaveJS(zwave, zwavePaths[i]),
		} {
			p.scheme = scheme
			h.programs = append(h.programs, p)
		}
	}
	return h
}

func (h *house) startControl() {
	for i, port := range esphometest.Ports {
		h.killers = append(h.killers, daemons.StartGateway(h.t, h.esp, fmt.Sprint("tcp(nodelay),", 2000+i), h.ttys[1][port], 0, "kickolduser: true"))
	}
}

func (h *house) publish() {
	for i, d := range []struct{ name, options string }{
		{"meter", "--line 9600n81 --protocol modbus"}, {"console", ""}, {"zigbee", "--kind zigbee"}, {"zwave", "--kind zwave"},
	} {
		publish := append([]string{"publish"}, strings.Fields(d.options)...)
		h.shed.MustRun(append(publish, h.firmware.Address(esphometest.Ports[i]), "--name", d.name+"-esphome", "--key-file", h.firmware.KeyFile)...)
		h.shed.MustRun(append(publish, fmt.Sprintf("tcp://%s:%d", h.esp.Addr, 2000+i), "--name", d.name+"-tcp")...)
		h.server.WaitDevice(d.name + "-esphome")
		h.server.WaitDevice(d.name + "-tcp")
	}
}

// reboot cuts the power of the firmware and of ser2net for 5 s. The serial devices keep theirs.
func (h *house) reboot() {
	mend := h.network.Cut(h.t, h.esp, lab.Drop)
	h.firmware.Kill()
	for _, kill := range h.killers {
		kill()
	}
	lab.Pass(h.t, 5*time.Second)

	h.firmware.Boot()
	h.startControl()
	mend()
}

// awaitPrograms returns how long each program takes to succeed.
func (h *house) awaitPrograms() []time.Duration {
	h.t.Helper()
	began, took := time.Now(), make([]time.Duration, len(h.programs))
	var watches []func() bool
	for _, p := range h.programs {
		watches = append(watches, p.watch())
	}

	wait.For(h.t, "the programs to work", wait.Every(100*time.Millisecond, func() (err error) {
		for i, p := range h.programs {
			if took[i] == 0 && watches[i]() {
				took[i] = time.Since(began)
			} else if took[i] == 0 {
				err = fmt.Errorf("%s through %s:// has not succeeded", p.name, p.scheme)
			}
		}
		return err
	}))
	return took
}

var proxyOpened = regexp.MustCompile(`msg="port opened" device=\w+-esphome`)

// checkPorts checks that each port of the proxy is available, and that none is stalled. It returns the number of
// connections that they have had.
func (h *house) checkPorts() (connections int) {
	for _, name := range []string{"meter", "console", "zigbee", "zwave"} {
		r, err := h.server.Client().Resolve(h.t.Context(), name+"-esphome")
		if state := r.Device.State; err != nil || (state != client.DeviceAvailable && state != client.DeviceInUse) {
			h.t.Errorf("after the fault, %s has the state %q (%s, %v), want it available or in use", name, state, r.Device.Detail, err)
		}
	}
	status, err := h.shed.Client().Status(h.t.Context())
	if err != nil {
		h.t.Error(err)
	}
	for _, p := range status.ProblemDetails {
		if p.Code == problem.GatewayAway && strings.Contains(p.Summary, "-esphome") {
			h.t.Errorf("the owner still has a problem after the fault: %s", p.Summary)
		}
	}
	return len(proxyOpened.FindAllString(h.shed.Log(), -1))
}

// checkRecovery begins at the end of a fault. A port's connection may be dead although it seems available, so the one
// that it has after backWithin must be the one through which its program works again.
func (h *house) checkRecovery() {
	var connections int
	var checking sync.WaitGroup
	defer checking.Wait()
	checking.Go(func() {
		lab.Pass(h.t, backWithin)
		connections = h.checkPorts()
	})

	took := h.awaitPrograms()
	logged := len(h.firmware.Log())
	for range 3 { // a late response could still be taken for another one
		h.awaitPrograms()
	}
	checking.Wait()
	if now := h.checkPorts(); now != connections || now == 0 {
		h.t.Errorf("the ports have had %d connections %v after the fault, and %d at the end; want no later one", connections, backWithin, now)
	}

	for i, p := range h.programs {
		wrong := p.wrong()
		h.t.Logf("%s through %s:// was back after %.1f s, with %d wrong values", p.name, p.scheme, took[i].Seconds(), len(wrong))
		if isLate := took[i] > backWithin && !p.isRadio; p.scheme == "esphome" && (isLate || len(wrong) > 0) {
			h.t.Errorf("%s was back after %v with the wrong values %q, want at most %v and none", p.name, took[i], wrong, backWithin)
		}
	}

	for _, want := range []string{"baud=19200", "baud=57600", "pin 4 to HIGH", "pin 4 to LOW", "pin 5 to HIGH", "pin 5 to LOW"} {
		wait.Until(h.t, "pyserial's "+want+" in the firmware's log", func() bool { return strings.Contains(h.firmware.Log()[logged:], want) })
	}
}

// counting returns a program.watch for a count of successes.
func counting(count func() int) func() func() bool {
	return func() func() bool {
		before := count()
		return func() bool { return count() > before }
	}
}

var mbpollValue = regexp.MustCompile(`\[\d+\]:\s+(\d+)`)

// startMbpoll reads another register with each run of mbpoll. A register contains its own address.
func (h *house) startMbpoll(path string) program {
	var right atomic.Int64
	var wrong lab.Buffer
	var polling sync.WaitGroup
	polling.Go(func() {
		for register := 1; h.t.Context().Err() == nil; register++ {
			address := strconv.Itoa(register)
			ctx, cancel := context.WithTimeout(h.t.Context(), wait.Limit)
			out, _ := h.server.Host().Command(ctx, "mbpoll", "-1", "-0", "-m", "rtu", "-b", "9600", "-P", "none", "-r", address, path).Output()
			cancel()

			if value := mbpollValue.FindSubmatch(out); value != nil && string(value[1]) == address {
				right.Add(1)
			} else if value != nil {
				fmt.Fprintf(&wrong, "%s=%s ", address, value[1])
			}
			lab.Pass(h.t, 500*time.Millisecond)
		}
	})
	h.t.Cleanup(polling.Wait)
	return program{name: "mbpoll", watch: counting(func() int { return int(right.Load()) }), wrong: func() []string { return strings.Fields(wrong.String()) }}
}

var wrongLine = regexp.MustCompile(`(?m)^wrong .*`)

func (h *house) startPyserial(port int, scheme string) program {
	url := fmt.Sprint("rfc2217://127.0.0.1:", port)
	if scheme == "tcp" {
		url += "?ign_set_control" // a raw gateway refuses DTR and RTS
	}
	script := filepath.Join(lab.Root(h.t), "tests/clients/pyserial_echo.py")
	p := lab.Run(h.t, h.server.Host(), esphometest.Python(h.t), "-P", script, url)
	return program{
		name: "pyserial", watch: counting(func() int { return strings.Count(p.Output(), "ok\n") }),
		wrong: func() []string { return wrongLine.FindAllString(p.Output(), -1) },
	}
}

// herdsman counts a repeated report or command as wrong.
func herdsman(f *zigbeetest.Fixture, route int) program {
	watch := func() func() bool {
		since := zigbeestick.Now()
		return func() bool { return f.Timeline(route).HasAnswerSince(since) }
	}
	return program{name: "zigbee-herdsman", isRadio: true, watch: watch, wrong: func() []string {
		var cost zigbeetest.Cost
		if cost.Add(f.Timeline(route), 0, zigbeestick.Now()); cost.Doubled > 0 {
			return []string{cost.String()}
		}
		return nil
	}}
}

// zwaveJS has no wrong values, because it rejects a frame with a wrong checksum.
func zwaveJS(s *zwavetest.Service, path string) program {
	reads := func() (n int) {
		for _, event := range s.Events(path) {
			if event == "read" {
				n++
			}
		}
		return n
	}
	return program{name: "Z-Wave JS", isRadio: true, watch: counting(reads), wrong: func() []string { return nil }}
}
