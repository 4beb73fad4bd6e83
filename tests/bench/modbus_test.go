package bench

import (
	"fmt"
	"io"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/internal/lab"
)

const (
	modbusBaud      = 9600
	modbusRegisters = 10
	modbusMasters   = 4
	modbusRoundTrip = 50 * time.Millisecond
	modbusTurn      = 4 * time.Second // of each case in a round
)

// BenchmarkModbus measures how well masters use a bus.
func BenchmarkModbus(b *testing.B) {
	lab.NeedRoot(b)
	tb, s := interruptible(b), newSamples(b)
	n, secret := hosts(tb, "far"), lab.NewSecret(tb)
	n.Delay(tb, n.Host("far"), modbusRoundTrip)
	var rules []lab.Settings
	for _, name := range []string{"bus", "plain"} {
		rules = append(rules, lab.Settings{"match": lab.Settings{"path": lab.NewModbusBus(tb, modbusBaud).Path}, "name": name, "line": fmt.Sprint(modbusBaud, "n81")})
	}
	rules[0]["protocol"] = "modbus"
	lab.StartAgent(tb, n.Host("edge"), "edge", secret, quietly(lab.Settings{"devices": lab.Settings{"publish": "listed", "rules": rules}}))
	agents := map[string]*lab.Agent{}
	for _, name := range []string{"consumer", "far"} {
		agents[name] = lab.StartAgent(tb, n.Host(name), name, secret, quietly(lab.Settings{"cluster": joining(n.Host("edge"))}))
		agents[name].WaitDevice("bus", 20*time.Second)
		agents[name].WaitDevice("plain", 20*time.Second)
	}
	masters := func(agent, device string, count int) (all []*lab.ModbusMaster) {
		for i := range count {
			link := filepath.Join(agents[agent].Dir, fmt.Sprint(device, i))
			agents[agent].MustRun("attach", device, "--pty", link)
			m := &lab.ModbusMaster{Conn: lab.OpenTTY(tb, link)}
			lab.WaitFor(tb, "an answer", 20*time.Second, func() error { return m.Read(0, modbusRegisters) })
			all = append(all, m)
		}
		return all
	}
	far := masters("far", "bus", modbusMasters)
	cases := []struct {
		name, title string
		masters     []*lab.ModbusMaster
	}{
		{"modbus_direct", "one master at the tty", []*lab.ModbusMaster{{Conn: lab.OpenTTY(tb, lab.NewModbusBus(tb, modbusBaud).Path)}}},
		{"modbus_plain", "one master, LAN, without protocol", masters("consumer", "plain", 1)},
		{"modbus_lan", "one master, LAN", masters("consumer", "bus", 1)},
		{"modbus_far1", fmt.Sprintf("one master, %v round trip", modbusRoundTrip), far[:1]},
		{"modbus_far4", fmt.Sprintf("%d masters, %v round trip", modbusMasters, modbusRoundTrip), far},
	}
	for round := range *roundsFlag {
		progress("Modbus, round %d", round+1)
		for i := range cases {
			c := cases[(i+round)%len(cases)]
			s.add(c.name, "transaction", round, transactionTime(tb, c.masters).Seconds(), "s")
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

// transactionTime lets the masters read without a pause, and returns the time for one read.
func transactionTime(tb testing.TB, masters []*lab.ModbusMaster) time.Duration {
	var reads atomic.Int64
	var reading sync.WaitGroup
	began := time.Now()
	for i, m := range masters {
		reading.Go(func() {
			for address := uint16(1000 * i); time.Since(began) < modbusTurn && tb.Context().Err() == nil; address++ {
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
