package programs

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/modbustest"
	"github.com/serialspan/serialspan/tests/seeds"
	"github.com/serialspan/serialspan/tests/wait"
)

// poller is a Modbus master that reads continuously and counts the results.
type poller struct {
	lab.ModbusMaster
	right, wrong, failed atomic.Int64
}

// poll reads consecutive registers, starting at first, until ctx is done.
func (p *poller) poll(ctx context.Context, first uint16) {
	tick := time.NewTicker(40 * time.Millisecond)
	defer tick.Stop()
	for address := first; ctx.Err() == nil; address++ {
		switch err := p.Read(address, 1); {
		case err == nil:
			p.right.Add(1)
		case errors.Is(err, lab.ErrWrongValue):
			p.wrong.Add(1)
		default:
			p.failed.Add(1)
		}
		<-tick.C
	}
}

func totalsOf(all []*poller) (right, wrong, failed int64) {
	for _, p := range all {
		right, wrong, failed = right+p.right.Load(), wrong+p.wrong.Load(), failed+p.failed.Load()
	}
	return right, wrong, failed
}

// TestModbusThroughCuts lets three masters on three hosts read registers that contain their own address, while the
// network is cut. With "protocol: modbus", no master may get a wrong value.
//
// As a control, three more masters use a device with only "busy: share", where wrong values must occur. They all
// speak RTU, because Modbus TCP requires the protocol setting. A soak run makes one cut of each length from 1 to
// 20 s, and reads at least 10,000 responses.
func TestModbusThroughCuts(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(seeds.One(t), 0))
	seconds, answers := []int{1, 2, 4}, int64(100)
	if seeds.IsFresh(t) {
		seconds, answers = random.Perm(20), 10_000
		for i := range seconds {
			seconds[i]++
		}
	}

	hosts := []string{"edge", "pty", "tcp", "modbus"}
	network, secret := lab.NewNetwork(t, hosts...), lab.NewSecret(t)
	rule := func(name, key, value string) lab.Settings {
		return lab.Settings{"match": lab.Settings{"path": lab.NewModbusBus(t, 38400).Path}, "name": name, "line": "38400n81", "hold": "2m", key: value}
	}
	rules := []lab.Settings{rule("bus", "protocol", "modbus"), rule("shared", "busy", "share")}
	lab.StartAgent(t, network.Host("edge"), "edge", secret, lab.Settings{"devices": lab.Settings{"publish": "listed", "rules": rules}})

	var with, without []*poller
	for _, kind := range hosts[1:] {
		a := lab.StartAgent(t, network.Host(kind), kind, secret, lab.Settings{"cluster": lab.Settings{"join": []string{network.Host("edge").Addr.String()}}})
		wait.For(t, "both devices on "+kind, func() error {
			_, err := a.Client().Resolve(t.Context(), "bus")
			_, other := a.Client().Resolve(t.Context(), "shared")
			return errors.Join(err, other)
		})
		with = append(with, &poller{ModbusMaster: modbustest.NewMaster(t, a, "bus", kind, 5020)})
		without = append(without, &poller{ModbusMaster: modbustest.NewMaster(t, a, "shared", strings.Replace(kind, "modbus", "tcp", 1), 5021)})
	}

	ctx, stop := context.WithCancel(t.Context())
	var polling sync.WaitGroup
	defer polling.Wait()
	defer stop()
	for i := range with {
		polling.Go(func() { with[i].poll(ctx, uint16(20_000*i)) })
		polling.Go(func() { without[i].poll(ctx, uint16(20_000*i)) })
	}

	eachGets := func(more int64) {
		var want []int64
		for _, p := range with {
			want = append(want, p.right.Load()+more)
		}
		wait.For(t, "each master to get answers", func() error {
			for i, p := range with {
				if have := p.right.Load(); have < want[i] {
					return fmt.Errorf("the master on %s has %d of %d", hosts[1+i], have, want[i])
				}
			}
			return nil
		})
	}

	share := answers/int64(len(with)*len(seconds)) + 1
	eachGets(1)
	for i, s := range seconds {
		host := "edge" // every other cut hits all masters
		if i%2 == 1 {
			host = hosts[1+random.IntN(3)]
		}
		network.CutOff(t, network.Host(host), []lab.Cut{lab.Drop, lab.Unplug}[random.IntN(2)], time.Duration(s)*time.Second)
		eachGets(share)
	}

	right, wrong, failed := totalsOf(with)
	t.Logf("%d cuts; with protocol: modbus: %d right, %d wrong, %d without a value", len(seconds), right, wrong, failed)
	if wrong > 0 || failed == 0 {
		t.Errorf("got %d wrong values and %d failed reads, want no wrong values and some failures from the cuts", wrong, failed)
	}

	right, wrong, failed = totalsOf(without)
	t.Logf("with busy: share only: %d right, %d wrong, %d without a value", right, wrong, failed)
	if wrong == 0 {
		t.Error("control: the masters without protocol: modbus got no wrong value, want at least one")
	}
}

// TestModbusClientOfPlainDevice checks that a Modbus TCP client is refused by a device that is not a bus, and does not
// take it from its program.
func TestModbusClientOfPlainDevice(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	network, secret := lab.NewNetwork(t, "server", "shed"), lab.NewSecret(t)
	server := lab.StartAgent(t, network.Host("server"), "server", secret, nil)
	lab.StartAgent(t, network.Host("shed"), "shed", secret, lab.Settings{
		"cluster": lab.Settings{"join": []string{network.Host("server").Addr.String()}}, "devices": lab.Device("plain", lab.NewModbusBus(t, 115200).Path),
	})
	server.WaitDevice("plain")

	reads := func(m *lab.ModbusMaster, first uint16) {
		t.Helper()
		for i := range uint16(5) {
			wait.For(t, "a value", func() error { return m.Read(first+i, 3) })
		}
	}
	says := func(text string) {
		t.Helper()
		if out, _ := server.Run("status"); !strings.Contains(strings.Join(strings.Fields(out), " "), text) {
			t.Errorf("status lacks %q:\n%s", text, out)
		}
	}

	holder := modbustest.NewMaster(t, server, "plain", "pty", 0)
	reads(&holder, 300)
	refused := modbustest.NewMaster(t, server, "plain", "modbus", 5021)
	says("Modbus TCP clients get no responses, since host shed does not run plain as a Modbus bus")
	wait.For(t, "exception 0A", func() error {
		if err := refused.Read(0, 1); err == nil || !strings.HasSuffix(err.Error(), "01 83 0a") {
			return fmt.Errorf("the read ends with: %v", err)
		}
		return nil
	})
	reads(&holder, 400)
	if log := server.Log(); strings.Contains(log, "another consumer took the device") {
		t.Errorf("the Modbus TCP client has taken the device from another program:\n%s", log)
	}
}

// TestPlainModbusNote follows the advice that status gives for a Modbus program on a plain device.
func TestPlainModbusNote(t *testing.T) {
	t.Parallel()
	a := lab.StartAgent(t, lab.NewNetwork(t, "edge").Host("edge"), "edge", lab.NewSecret(t), nil)
	a.MustRun("publish", lab.NewModbusBus(t, 38400).Path, "--name", "meter", "--line", "38400n81")
	a.WaitDevice("meter")
	link := filepath.Join(a.Dir, "meter")
	a.MustRun("attach", "meter", "--pty", link)

	tty := lab.OpenTTY(t, link)
	m := lab.ModbusMaster{Conn: tty}
	for range 3 {
		wait.For(t, "a value", func() error { return m.Read(1, 1) })
	}
	_ = tty.Close()
	wait.Until(t, "the session ends", func() bool { return strings.Contains(a.MustRun("attachments"), "ready") })

	const advice = "publish meter --protocol modbus --line 38400n81"
	isAdvised := func() bool {
		out, _ := a.Run("status", "--json")
		return strings.Contains(out, advice)
	}
	wait.Until(t, "status recommends the protocol", isAdvised)
	a.MustRun(strings.Fields(advice)...)
	wait.Until(t, "the note ends", func() bool { return !isAdvised() })
	m.Conn = lab.OpenTTY(t, link)
	wait.For(t, "a value with the protocol", func() error { return m.Read(2, 1) })
}
