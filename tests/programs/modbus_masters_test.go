package programs

import (
	"fmt"
	"math/rand/v2"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/modbustest"
	"github.com/serialspan/serialspan/tests/seeds"
	"github.com/serialspan/serialspan/tests/wait"
)

// The unit addresses that the masters poll. The slow unit responds only after libmodbus has timed out.
const (
	healthyUnit, slowUnit, deadUnit = "1", "2", "9"
	slowUnitTakes                   = 600 * time.Millisecond
)

// masterKinds lists the real Modbus masters. In every 30 reads, each polls the listed units once, and otherwise
// the healthy unit.
var masterKinds = []struct {
	library, framing string
	units            []string
}{
	{"libmodbus", "RTU", []string{slowUnit, slowUnit}}, // on a direct cable, the second read gets the first one's response
	{"mbpoll", "RTU", []string{deadUnit}},
	{"pymodbus", "RTU", []string{slowUnit}},
	{"libmodbus", "TCP", nil},
	{"mbpoll", "TCP", nil},
	{"pymodbus", "TCP", []string{deadUnit, slowUnit}},
}

// realMaster is a process of clients/modbus_poll.py.
type realMaster struct {
	name    string
	units   []string
	process *lab.Process
}

// startMaster starts masterKinds[i] on a tty or at HOST:PORT. Each kind reads a different register range.
func startMaster(t *testing.T, host *lab.Host, i int, where string) realMaster {
	kind := masterKinds[i]
	units := slices.Insert(slices.Repeat([]string{healthyUnit}, 30-len(kind.units)), 3+2*i, kind.units...)
	args := append([]string{"../clients/modbus_poll.py", kind.library, where, fmt.Sprint(1000 * i)}, units...)
	return realMaster{kind.library + " " + kind.framing, kind.units, lab.Run(t, host, lab.SystemPython, args...)}
}

// startMasters starts all masterKinds on a device: each RTU master on its own PTY, the others on one port.
func startMasters(t *testing.T, a *lab.Agent, device string) (all []realMaster) {
	const port = "127.0.0.1:5020"
	a.MustRun("attach", device, "--modbus", port)
	for i, kind := range masterKinds {
		where := port
		if kind.framing == "RTU" {
			where = filepath.Join(a.Dir, kind.library)
			a.MustRun("attach", device, "--pty", where)
		}
		all = append(all, startMaster(t, a.Host(), i, where))
	}
	return all
}

// readCounts counts the reads of a master.
type readCounts struct{ right, failed, wrong int }

// counts returns the results so far for one unit, or for all units if unit is empty.
func (m realMaster) counts(unit string) (c readCounts) {
	for line := range strings.Lines(m.process.Output()) {
		switch f := strings.Fields(line); {
		case len(f) != 3 || !strings.HasSuffix(line, "\n") || unit != "" && f[0] != unit:
		case f[2] == "-":
			c.failed++
		case f[2] == f[1]:
			c.right++
		default:
			c.wrong++
		}
	}
	return c
}

// waitValues waits until each master has read the given number of additional correct values from the healthy unit,
// and has polled its other units. Any wrong value fails the test.
func waitValues(t *testing.T, masters []realMaster, more int) {
	t.Helper()
	var want []int
	for _, m := range masters {
		want = append(want, m.counts(healthyUnit).right+more)
	}
	wait.Within(t, "each master to get values", 3*time.Minute, wait.Every(200*time.Millisecond, func() error {
		for i, m := range masters {
			if m.counts("").wrong > 0 {
				t.Fatalf("%s shows wrong values:\n%s", m.name, mastersTable(masters))
			}
			if m.counts(healthyUnit).right < want[i] || slices.ContainsFunc(m.units, func(unit string) bool { return m.counts(unit) == readCounts{} }) {
				return fmt.Errorf("%s lacks some:\n%s", m.name, mastersTable(masters))
			}
		}
		return nil
	}))
}

// cutRepeatedly cuts off each host in turn, and checks that the masters get values again after each cut. A soak
// run makes more and longer cuts.
func cutRepeatedly(t *testing.T, seed uint64, network *lab.Network, masters []realMaster, hosts ...string) (cuts int) {
	t.Helper()
	random := rand.New(rand.NewPCG(seed, 0))
	seconds, values := []int{1, 3}, 8
	if seeds.IsFresh(t) {
		seconds, values = []int{1, 2, 3, 5, 8, 12, 1, 2, 3, 5}, 60
	}
	waitValues(t, masters, values)
	for i, s := range seconds {
		network.CutOff(t, network.Host(hosts[i%len(hosts)]), []lab.Cut{lab.Drop, lab.Unplug}[random.IntN(2)], time.Duration(s)*time.Second)
		waitValues(t, masters, values)
	}
	return len(seconds)
}

func mastersTable(masters []realMaster) string {
	const row = "%-20s %-14s %-14s %s\n"
	table := fmt.Sprintf(row, "right/failed/wrong", "healthy", "slow", "dead")
	for _, m := range masters {
		cells := []any{m.name}
		for _, unit := range []string{healthyUnit, slowUnit, deadUnit} {
			c := m.counts(unit)
			cells = append(cells, fmt.Sprintf("%d/%d/%d", c.right, c.failed, c.wrong))
		}
		table += fmt.Sprintf(row, cells...)
	}
	return table
}

// TestModbusRealMasters lets six real masters with default settings share a bus with a slow and a dead unit, while
// the network is cut. None may read a wrong value. As a control, each RTU master also polls such a bus directly,
// where wrong values must occur.
func TestModbusRealMasters(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	lab.NeedTools(t, "mbpoll", lab.SystemPython)
	network, secret := lab.NewNetwork(t, "edge", "consumer"), lab.NewSecret(t)
	newBus := func() string {
		return lab.NewModbusBusOf(t, 38400, map[byte]time.Duration{1: 0, 2: slowUnitTakes}).Path
	}
	lab.StartAgent(t, network.Host("edge"), "edge", secret, lab.Settings{"devices": lab.Settings{"rules": []lab.Settings{
		{"match": lab.Settings{"path": newBus()}, "name": "bus", "line": "38400n81", "protocol": "modbus", "hold": "2m"},
	}}})
	consumer := lab.StartAgent(t, network.Host("consumer"), "consumer", secret, lab.Settings{"cluster": lab.Settings{"join": []string{network.Host("edge").Addr.String()}}})
	consumer.WaitDevice("bus")

	var cabled []realMaster
	for i, kind := range masterKinds {
		if kind.framing == "RTU" {
			cabled = append(cabled, startMaster(t, nil, i, newBus()))
		}
	}

	masters := startMasters(t, consumer, "bus")
	cuts := cutRepeatedly(t, seeds.One(t), network, masters, "edge", "consumer")
	wait.For(t, "a wrong value on a cable, without which this test shows nothing", func() error {
		if cabled[0].counts("").wrong == 0 {
			return fmt.Errorf("there is none:\n%s", mastersTable(cabled))
		}
		return nil
	})
	waitValues(t, masters, 0)
	t.Logf("together, through %d cuts:\n%s\neach alone on a cable, without cuts:\n%s", cuts, mastersTable(masters), mastersTable(cabled))
}

// TestModbusServerRealMasters lets six real masters share a Modbus TCP server that accepts only one connection. As
// a control, two masters connect directly to a second such server, which must serve only the first.
func TestModbusServerRealMasters(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	lab.NeedTools(t, "mbpoll", "socat", lab.SystemPython)
	network, secret := lab.NewNetwork(t, "inverter", "edge", "consumer"), lab.NewSecret(t)
	server, other := modbustest.StartServer(t, network.Host("inverter"), 502), modbustest.StartServer(t, network.Host("inverter"), 503)
	edge := lab.StartAgent(t, network.Host("edge"), "edge", secret, nil)
	consumer := lab.StartAgent(t, network.Host("consumer"), "consumer", secret, lab.Settings{"cluster": lab.Settings{"join": []string{network.Host("edge").Addr.String()}}})
	edge.MustRun("publish", "modbus://"+server, "--name", "inverter")
	consumer.WaitDevice("inverter")

	consumer.MustRun("attach", "inverter", "--modbus", "127.0.0.1:5021", "--answer-within", "25s")
	consumer.MustRun("attach", "inverter", "--modbus", "127.0.0.1:5022", "--answer-within", "25s", "--read-only")
	for want, command := range map[string][]string{
		"all right": {lab.SystemPython, "../clients/modbus_server.py", "check", "5021", "5022"},
		// mbpoll sets 19200e81, but line settings do not apply to a TCP server.
		"[44]: \t44": {lab.Program(t), "--socket", consumer.Socket(), "run", "inverter", "--answer-within", "25s", "--", "mbpoll", "-m", "rtu", "-0", "-1", "-o", "10", "-r", "44", "{}"},
	} {
		out, err := consumer.Host().Command(t.Context(), command[0], command[1:]...).CombinedOutput()
		if err != nil || !strings.Contains(string(out), want) || strings.Contains(string(out), "115200") {
			t.Errorf("%v: %v, want output with %q and without line settings:\n%s", command, err, want, out)
		}
	}

	direct := []realMaster{startMaster(t, network.Host("inverter"), 5, other)}
	waitValues(t, direct, 1)
	// The first master reconnects after a timeout. Queue an idle connection, so that the second master does not
	// get the free slot.
	var next net.Conn
	if err := network.Host("inverter").Do(func() (err error) { next, err = net.Dial("tcp", other); return err }); err != nil {
		t.Fatal(err)
	}
	defer next.Close()
	direct = append(direct, startMaster(t, network.Host("inverter"), 4, other))

	masters := startMasters(t, consumer, "inverter")
	cuts := cutRepeatedly(t, seeds.One(t), network, masters, "consumer", "inverter", "edge")
	waitValues(t, masters, 0)
	if second := direct[1].counts(""); second.right > 0 || second.failed == 0 {
		t.Errorf("control: the second direct master has %+v, want only failed reads", second)
	}
	t.Logf("together, through %d cuts:\n%s\nwithout the agents, and without cuts:\n%s", cuts, mastersTable(masters), mastersTable(direct))

	for _, unit := range []string{"0", "1", "255"} {
		if out, _ := edge.Run("status", "-v"); !strings.Contains(out, "inverter unit "+unit+": ") {
			t.Errorf("status -v lacks unit %s:\n%s", unit, out)
		}
	}
}
