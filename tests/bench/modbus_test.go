package bench

import (
	"fmt"
	"io"
	"net"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

const (
	modbusBaud      = 9600
	modbusRegisters = 10
	modbusMasters   = 4
	modbusRoundTrip = 50 * time.Millisecond
	modbusTurn      = 4 * time.Second // how long each case runs in a round
	// modbusNightTurn is how long the case with a dead unit runs. It is much longer than that unit's timeout
	// of 1 s.
	modbusNightTurn = 30 * time.Second
)

// BenchmarkModbus measures how much of a bus's capacity Modbus masters can use.
func BenchmarkModbus(b *testing.B) {
	lab.NeedRoot(b)
	tb, s := interruptible(b), newSamples(b)
	n, secret := hosts(tb, "far"), lab.NewSecret(tb)
	n.Delay(tb, n.Host("far"), modbusRoundTrip)

	var rules []lab.Settings
	for _, name := range []string{"bus", "night", "plain"} {
		rules = append(rules, lab.Settings{"match": lab.Settings{"path": lab.NewModbusBus(tb, modbusBaud).Path}, "name": name, "line": fmt.Sprint(modbusBaud, "n81")})
	}
	rules[0]["protocol"], rules[1]["protocol"] = "modbus", "modbus"
	lab.StartAgent(tb, n.Host("edge"), "edge", secret, quietly(lab.Settings{"devices": lab.Settings{"publish": "listed", "rules": rules}}))

	agents := map[string]*lab.Agent{}
	for _, name := range []string{"consumer", "far"} {
		agents[name] = lab.StartAgent(tb, n.Host(name), name, secret, quietly(lab.Settings{"cluster": joining(n.Host("edge"))}))
		for _, rule := range rules {
			agents[name].WaitDevice(rule["name"].(string))
		}
	}

	masters := func(agent, device string, count int) (all []*lab.ModbusMaster) {
		for i := range count {
			link := filepath.Join(agents[agent].Dir, fmt.Sprint(device, i))
			agents[agent].MustRun("attach", device, "--pty", link)
			m := &lab.ModbusMaster{Conn: lab.OpenTTY(tb, link)}
			wait.For(tb, "an answer", func() error { return m.Read(0, modbusRegisters) })
			all = append(all, m)
		}
		return all
	}

	far := masters("far", "bus", modbusMasters)
	night := nightMasters(tb, agents["consumer"])
	cases := []struct {
		name, title string
		masters     []*lab.ModbusMaster
	}{
		{"modbus_direct", "one master at the tty", []*lab.ModbusMaster{{Conn: lab.OpenTTY(tb, lab.NewModbusBus(tb, modbusBaud).Path)}}},
		{"modbus_plain", "one master, LAN, without protocol", masters("consumer", "plain", 1)},
		{"modbus_lan", "one master, LAN", masters("consumer", "bus", 1)},
		{"modbus_far1", fmt.Sprintf("one master, %v round trip", modbusRoundTrip), far[:1]},
		{"modbus_far4", fmt.Sprintf("%d masters, %v round trip", modbusMasters, modbusRoundTrip), far},
		{"modbus_night", "two masters beside a dead unit, LAN", night},
	}

	for round := range *roundsFlag {
		progress("Modbus, round %d", round+1)
		for i := range cases {
			c := cases[(i+round)%len(cases)]
			var took time.Duration
			if c.name == "modbus_night" {
				took = besideDeadUnit(tb, c.masters[0], c.masters[1:])
			} else {
				took = transactionTime(tb, c.masters, modbusTurn)
			}
			s.add(c.name, "transaction", round, took.Seconds(), "s")
		}
	}

	finish(b, s, func(w io.Writer) {
		wire, _ := lab.ModbusWire(modbusBaud, modbusRegisters)
		fmt.Fprintf(w, "Modbus: reads of %d registers at %d baud; the wire carries %.2f a second\n", modbusRegisters, modbusBaud, 1/wire.Seconds())
		for _, c := range cases {
			took, _ := s.median(c.name, "transaction")
			fmt.Fprintf(w, "%-36s %6.2f a second  %5.1f %% of the wire\n", c.title, 1/took, 100*wire.Seconds()/took)
		}

		ratios, plain := s.of("modbus_lan", "transaction"), s.of("modbus_plain", "transaction")
		for i := range ratios {
			ratios[i] /= plain[i]
		}
		fmt.Fprintf(w, "a read of one master takes %.3f times as long with protocol: modbus\n", quantile(ratios, 0.5))
	})
}

// nightMasters returns three clients of one Modbus TCP port, each with a long timeout. The first one addresses a
// dead unit.
func nightMasters(tb testing.TB, a *lab.Agent) (all []*lab.ModbusMaster) {
	address := &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 5020}
	a.MustRun("attach", "night", "--modbus", address.String())
	for _, unit := range []byte{9, 1, 1} {
		var conn *net.TCPConn
		if err := a.Host().Do(func() (err error) { conn, err = net.DialTCP("tcp", nil, address); return err }); err != nil {
			tb.Fatal(err)
		}
		tb.Cleanup(func() { _ = conn.Close() })
		all = append(all, &lab.ModbusMaster{Conn: conn, TCP: true, Unit: unit, Timeout: time.Minute})
	}
	return all
}

// besideDeadUnit measures transactionTime for the healthy masters while another master continuously polls a dead
// unit.
func besideDeadUnit(tb testing.TB, dead *lab.ModbusMaster, healthy []*lab.ModbusMaster) time.Duration {
	sent := 0
	ask := func() {
		switch text := fmt.Sprint(dead.Read(0, modbusRegisters)); {
		case strings.HasSuffix(text, "09 83 0b"):
			sent++
		case !strings.HasSuffix(text, "09 83 0a"): // exception 0A means that the request was not sent to the unit
			tb.Errorf("a read of the dead unit ends with %s, want exception 0A or 0B", text)
		}
	}

	for range 3 { // let the agent detect that the unit is down
		ask()
	}
	sent = 0

	var isOver atomic.Bool
	var asking sync.WaitGroup
	asking.Go(func() {
		for !isOver.Load() && !tb.Failed() {
			ask()
		}
	})
	took := transactionTime(tb, healthy, modbusNightTurn)
	isOver.Store(true)
	asking.Wait()

	if progress("the dead unit was asked %d times", sent); sent < 2 {
		tb.Errorf("%d requests were sent to the dead unit, want at least 2 for a valid measurement", sent)
	}
	return took
}

// transactionTime makes the masters read continuously, and returns the elapsed time divided by the number of
// reads.
func transactionTime(tb testing.TB, masters []*lab.ModbusMaster, turn time.Duration) time.Duration {
	var reads atomic.Int64
	var reading sync.WaitGroup
	began := time.Now()
	for i, m := range masters {
		reading.Go(func() {
			for address := uint16(1000 * i); time.Since(began) < turn && tb.Context().Err() == nil; address++ {
				if err := m.Read(address, modbusRegisters); err != nil {
					tb.Errorf("read registers: %v", err)
					return
				}
				reads.Add(1)
			}
		})
	}
	reading.Wait()
	return time.Since(began) / time.Duration(max(reads.Load(), 1))
}
