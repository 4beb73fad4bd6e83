package programs

import (
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/modbustest"
	"github.com/serialspan/serialspan/tests/wait"
)

const (
	nutDriver = "/lib/nut/nutdrv_qx"

	// defaultHold is the hold time of a device whose rule sets none.
	defaultHold = 15 * time.Second
	// valuesToWork is how many right values show that a poller works.
	valuesToWork = 5
	// aftermath is how long the pollers are watched after a fault. It exceeds hold, to catch a late hang-up.
	aftermath = defaultHold + 5*time.Second
	// controlLead is how much earlier the control may recover. The end of a fault can just miss a poll, and
	// pymodbus then needs its timeout of 3 s, and as long again for a failed open.
	controlLead = 8 * time.Second
)

// TestPlainPollersInShortOutage is the part of TestPlainPollers that runs for each change. The control must read a
// wrong value, or the test would show nothing.
func TestPlainPollersInShortOutage(t *testing.T) {
	t.Parallel()
	needPollers(t)

	playScenes(t, func(s *plainSite, fault siteFault) {
		pairs := playPollers(s, fault)
		if !slices.ContainsFunc(pairs, func(p pollerPair) bool { return p.control.count().Wrong > 0 }) {
			s.t.Error("no poller has read a wrong value through ser2net, want the outage to cause one")
		}
	}, outageOf(3*time.Second))
}

// TestPlainPollers runs real pollers on devices and attachments without options, and the same programs through
// ser2net. None may read a wrong value, each must work after the fault without a restart, and ser2net must not do
// better.
func TestPlainPollers(t *testing.T) {
	t.Parallel()
	needPollers(t)

	playScenes(t, func(s *plainSite, fault siteFault) { playPollers(s, fault) },
		outageOf(130*time.Second), outageOf(30*time.Second), replugOf(20*time.Second), replugOf(3*time.Second))
}

func needPollers(t *testing.T) {
	lab.NeedRoot(t)
	lab.NeedTools(t, "nft", "ser2net", "socat", "stdbuf", "mbpoll", nutDriver, lab.SystemPython)
	if exec.Command(lab.SystemPython, "-c", "import pyvisa_py").Run() != nil {
		lab.Skip(t, "needs pyvisa: apt-get install python3-pyvisa-py")
	}
}

// pollerKind is a program together with its simulated device.
type pollerKind struct {
	name string
	// methods lists those that the program can use. viaRun follows viaPTY, whose control it shares.
	methods []accessMethod
	prepare func(*testing.T) pollerSetup
}

var pollerKinds = []pollerKind{
	{"mbpoll", []accessMethod{viaPTY, viaRun}, prepareMbpoll},
	{"mbpoll-once", []accessMethod{viaPTY}, prepareLibrary("mbpoll")},
	{"libmodbus", []accessMethod{viaPTY}, prepareLibrary("libmodbus")},
	{"pymodbus", []accessMethod{viaPTY, viaRun, viaTCP, viaRFC2217}, prepareLibrary("pymodbus")},
	{"nut", []accessMethod{viaPTY, viaRun}, prepareNUT},
	{"pyvisa", []accessMethod{viaPTY, viaTCP}, preparePyVISA},
}

// pollerSetup describes one process of a pollerKind.
type pollerSetup struct {
	line    string
	newTTY  func() *lab.TTY
	command commandLine
	judge   func(output string) modbustest.PollCount
	polled  <-chan struct{} // signals that a slow device has got a poll; nil for other devices
}

// prepareLibrary is for clients/modbus_poll.py. Each request reads the next register, whose value is its address.
func prepareLibrary(library string) func(*testing.T) pollerSetup {
	return func(t *testing.T) pollerSetup {
		return pollerSetup{
			line:   "38400n81",
			newTTY: func() *lab.TTY { return lab.NewModbusBus(t, 38400) },
			command: func(port string) []string {
				return []string{lab.SystemPython, "../clients/modbus_poll.py", library, port, "0", "1"}
			},
			judge: modbustest.CountPolls,
		}
	}
}

// prepareMbpoll is for an mbpoll that keeps its port open. It can vary only the unit, so it polls all units in turn.
// A response to an earlier request then has the wrong unit, which mbpoll reports.
func prepareMbpoll(t *testing.T) pollerSetup {
	const lastUnit = 247
	units := map[byte]time.Duration{}
	for unit := range byte(lastUnit) {
		units[unit+1] = 0
	}

	return pollerSetup{
		line:   "9600n81",
		newTTY: func() *lab.TTY { return lab.NewModbusBusOf(t, 9600, units) },
		command: func(port string) []string {
			return append(strings.Fields(fmt.Sprintf("stdbuf -oL mbpoll -v -m rtu -b 9600 -P none -0 -r 77 -l 300 -a 1:%d", lastUnit)), port)
		},
		judge: func(output string) modbustest.PollCount {
			right, values := strings.Count(output, "[77]: \t77\n"), len(mbpollValue.FindAllString(output, -1))
			misdirected := countMisdirected(output)
			return modbustest.PollCount{Right: right, Wrong: values - right + misdirected, Failed: strings.Count(output, "failed:") - misdirected}
		},
	}
}

var (
	mbpollValue = regexp.MustCompile(`\[77\]: .*\n`)
	mbpollByte  = regexp.MustCompile(`<([0-9A-F]{2})>`)
)

// countMisdirected counts the polls in which mbpoll has read the bytes of another response. One that differs from the
// right response only in its first byte has merely failed: that byte was on offer, and the rest has the right CRC.
// A fault explains only one such poll.
func countMisdirected(output string) (n int) {
	strays := 0
	for poll := range strings.SplitSeq(output, "-- Polling slave ") {
		if !strings.Contains(poll, "Response not from requested slave") {
			continue
		}

		var received []byte
		for _, match := range mbpollByte.FindAllStringSubmatch(poll, -1) {
			b, _ := strconv.ParseUint(match[1], 16, 8) // the pattern allows only a byte
			received = append(received, byte(b))
		}
		number, _, _ := strings.Cut(poll, ".")
		unit, err := strconv.ParseUint(number, 10, 8)
		if err != nil || len(received) == 0 || !slices.Equal(received[1:], lab.ModbusResponse(byte(unit), 77, 1)[1:]) {
			n++
		} else {
			strays++
		}
	}
	return n + max(0, strays-1)
}

func TestCountMisdirected(t *testing.T) {
	for received, want := range map[string]int{
		"<36><03><02><00><4D><8D><B5>":     1, // the previous response
		"<36><37><03><02><00><4D><B0><75>": 1, // a shifted one
		"<36><03><02><00><4D><B0><75>":     0,
	} {
		output := "-- Polling slave 55... Ctrl-C to stop)\n" + received + "\nfailed: Response not from requested slave\n"
		if got := countMisdirected(output); got != want {
			t.Errorf("%s: counted %d, want %d", received, got, want)
		}
		if got := countMisdirected(output + output); got != want+1 {
			t.Errorf("%s twice: counted %d, want %d", received, got, want+1)
		}
	}
}

// preparePyVISA is for clients/scpi_poll.py. Each query names the next channel, whose value is its number.
func preparePyVISA(t *testing.T) pollerSetup {
	respond := func(query string) string {
		return strings.TrimSuffix(strings.TrimPrefix(query, "MEAS:VOLT? (@"), ")") + "\n"
	}

	return pollerSetup{
		line:    "9600n81",
		newTTY:  func() *lab.TTY { return newLineDevice(t, '\n', respond) },
		command: func(port string) []string { return []string{lab.SystemPython, "../clients/scpi_poll.py", port} },
		judge:   modbustest.CountPolls,
	}
}

// prepareNUT is for NUT's driver of a Megatec UPS. All its polls are alike, so the input voltage is the age of the UPS
// in seconds.
func prepareNUT(t *testing.T) pollerSetup {
	state := t.TempDir()
	started, polled := time.Now(), make(chan struct{})
	respond := func(command string) string {
		switch command {
		case "Q1":
			select {
			case polled <- struct{}{}:
			default:
			}
			voltage := time.Since(started).Seconds()
			time.Sleep(200 * time.Millisecond) // 47 bytes at 2400 baud
			return fmt.Sprintf("(%05.1f 230.0 230.0 020 50.0 13.5 30.0 00001000\r", voltage)
		case "F":
			return "#230.0 004 12.00 50.0\r"
		case "I":
			return fmt.Sprintf("#%-15s %-10s %-10s\r", "Lab", "Simulated", "1")
		}
		return command + "\r" // the protocol's response to an unknown command
	}

	return pollerSetup{
		line:   "2400n81",
		newTTY: func() *lab.TTY { return newLineDevice(t, '\r', respond) },
		command: func(port string) []string {
			return []string{
				"env", "NUT_STATEPATH=" + state, "NUT_ALTPIDPATH=" + state,
				nutDriver, "-s", "ups", "-u", "root", "-DDD", "-x", "protocol=megatec", "-x", "port=" + port,
			}
		},
		judge:  judgeNUT,
		polled: polled,
	}
}

// nutEvent matches the start of a poll and the result of a read in the driver's log.
var nutEvent = regexp.MustCompile(`^ *([\d.]+)\t.*(?:(upsdrv_updateinfo\.\.\.)|read: (?:'\(([\d.]+) )?.*)\n`)

// judgeNUT counts a voltage as wrong if it was older than hold when its poll began. The agents don't know this
// protocol, so they deliver a late response until then. The times in the log count from the driver's start, which is
// just after that of the UPS.
func judgeNUT(output string) (c modbustest.PollCount) {
	var polledAt float64
	for line := range strings.Lines(output) {
		// The pattern is too slow for the whole log, and would delay the measurement of each recovery.
		if !strings.Contains(line, "upsdrv_updateinfo...") && !strings.Contains(line, "read: ") {
			continue
		}
		match := nutEvent.FindStringSubmatch(line)
		if match == nil {
			continue
		}

		voltage, err := strconv.ParseFloat(match[3], 64)
		switch {
		case match[2] != "":
			polledAt, _ = strconv.ParseFloat(match[1], 64) // the pattern allows only a number
		case err == nil && polledAt-voltage <= defaultHold.Seconds():
			c.Right++
		case err == nil:
			c.Wrong++
		case !strings.Contains(match[0], "read: '#"): // the ratings and the model begin with #
			c.Failed++
		}
	}
	return c
}

// pollerProcess is a running program.
type pollerProcess struct {
	pollerSetup
	process *lab.Process

	marked    int           // the number of right values at the last call of mark
	recovered time.Duration // from the end of the fault until the next right value; 0 if there was none
}

func (p *pollerProcess) count() modbustest.PollCount { return p.judge(p.process.Output()) }
func (p *pollerProcess) mark()                       { p.marked = p.count().Right }
func (p *pollerProcess) valuesSinceMark() int        { return p.count().Right - p.marked }
func (p *pollerProcess) isWorking() bool             { return p.valuesSinceMark() >= valuesToWork }

func (p *pollerProcess) String() string {
	state := "dead"
	if p.valuesSinceMark() > 0 {
		state = fmt.Sprintf("back after %.1f s", p.recovered.Seconds())
	}
	c := p.count()
	return fmt.Sprintf("%d/%d/%d\t%s", c.Right, c.Failed, c.Wrong, state)
}

// pollerPair is a program that uses the agents, and the same program with ser2net.
type pollerPair struct {
	name          string
	ours, control *pollerProcess
}

// startPollers starts one program after the other, for the same reason as playScenes.
func startPollers(s *plainSite) (pairs []pollerPair) {
	awaitValue := func(name string, setup pollerSetup, process *lab.Process) *pollerProcess {
		p := &pollerProcess{pollerSetup: setup, process: process}
		wait.Until(s.t, "the first value from "+name, func() bool { return p.count().Right > 0 })
		return p
	}

	for _, kind := range pollerKinds {
		var control *pollerProcess
		for _, method := range kind.methods {
			name := kind.name + "-" + string(method)
			if method != viaRun {
				setup := kind.prepare(s.t)
				device := s.plugIn("control-"+name, setup.newTTY)
				control = awaitValue(device.name, setup, s.startThroughSer2net(device, method, setup.command))
			}

			setup := kind.prepare(s.t)
			device := s.plugIn(name, setup.newTTY)
			ours := awaitValue(name, setup, s.startThroughAgents(device, setup.line, method, setup.command))
			pairs = append(pairs, pollerPair{name, ours, control})
		}
	}
	return pairs
}

// playPollers runs all pollers through a fault, and checks them.
func playPollers(s *plainSite, fault siteFault) []pollerPair {
	t := s.t
	pairs := startPollers(s)
	s.endSetup()

	var all []*pollerProcess
	for _, p := range pairs {
		all = append(all, p.ours, p.control)
		wait.Until(t, "values from "+p.name, p.ours.isWorking)
		wait.Until(t, "values from the control of "+p.name, p.control.isWorking)
	}

	// The fault begins while a device is responding.
	slow := slices.IndexFunc(pairs, func(p pollerPair) bool { return p.ours.polled != nil })
	wait.Receive(t, "a poll of "+pairs[slow].name, pairs[slow].ours.polled)
	s.suffer(fault)

	ended := time.Now()
	watch := func(limit time.Duration, isDone func() bool) {
		for _, p := range all {
			p.mark()
		}
		for began := time.Now(); time.Since(began) < limit && !isDone(); time.Sleep(250 * time.Millisecond) {
			for _, p := range all {
				if p.recovered == 0 && p.valuesSinceMark() > 0 {
					p.recovered = time.Since(ended)
				}
			}
		}
	}
	watch(aftermath, func() bool { return false })
	watch(wait.Limit, func() bool {
		return !slices.ContainsFunc(pairs, func(p pollerPair) bool { return !p.ours.isWorking() })
	})

	t.Log("\n" + pollersTable(pairs))
	for _, p := range pairs {
		p.check(t)
	}
	return pairs
}

func (p pollerPair) check(t *testing.T) {
	if wrong := p.ours.count().Wrong; wrong > 0 {
		t.Errorf("%s has read %d wrong values, want none", p.name, wrong)
	}
	if !p.ours.isWorking() {
		t.Errorf("%s reads no right values after the fault, want it to work again", p.name)
	}

	isControlRight := p.control.recovered > 0 && p.control.valuesSinceMark() > 0 && p.control.count().Wrong == 0
	if isControlRight && p.ours.recovered > p.control.recovered+controlLead {
		t.Errorf("%s has recovered after %v, and through ser2net after %v; want at most %v more", p.name, p.ours.recovered, p.control.recovered, controlLead)
	}
}

func pollersTable(pairs []pollerPair) string {
	var text strings.Builder
	table := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "right/failed/wrong\tSerialSpan\t\tser2net\t")
	for _, p := range pairs {
		fmt.Fprintf(table, "%s\t%v\t%v\n", p.name, p.ours, p.control)
	}
	_ = table.Flush() // a strings.Builder does not fail
	return text.String()
}
