package compat

import (
	"fmt"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/modbustest"
	"github.com/serialspan/serialspan/tests/internal/releases"
	"github.com/serialspan/serialspan/tests/internal/restart"
	"github.com/serialspan/serialspan/tests/internal/zigbeestick"
	"github.com/serialspan/serialspan/tests/internal/zigbeetest"
	"github.com/serialspan/serialspan/tests/wait"
)

// testUpdateWithDevices upgrades two hosts from the newest release one at a time, and then downgrades them.
// Meanwhile, numbered lines flow through a PTY, libmodbus and pymodbus poll a bus, and zigbee-herdsman uses two
// sticks. The PTY's device and three attachments are created with the old release's commands. The test logs the
// impact of each step.
func testUpdateWithDevices(t *testing.T, order ...string) {
	lab.NeedTools(t, "node", "npm", "python3")
	newest := releases.Newest()
	before, now, bus := lab.ProgramOf(t, newest.Revision), lab.Program(t), lab.NewModbusBus(t, 38400)
	ways := slices.Concat(zigbeetest.Ways(zigbeestick.SiliconLabs, 5, "pty"), zigbeetest.Ways(zigbeestick.TI, 5, "pty"))
	fixture := zigbeetest.NewFixture(t, before, before, ways, lab.Settings{"match": lab.Settings{"path": bus.Path}, "name": "bus", "line": "38400n81", "protocol": "modbus"})
	agents := map[string]*lab.Agent{"owner": fixture.Owner, "consumer": fixture.Consumer}

	s := &restart.Fixture{T: t, Device: lab.NewTTY(t), Edge: fixture.Owner, Consumer: fixture.Consumer}
	fixture.Owner.MustRun("publish", s.Device.Path, "--name", "stick", "--line", "115200n81")
	fixture.Consumer.WaitDevice("stick")
	s.Open()

	rtu, tcp := filepath.Join(fixture.Consumer.Dir, "bus"), "127.0.0.1:5020"
	fixture.Consumer.MustRun("attach", "bus", "--pty", rtu)
	fixture.Consumer.MustRun("attach", "bus", "--modbus", tcp)
	masters := map[string]*lab.Process{
		"libmodbus on a PTY":     lab.Run(t, fixture.Consumer.Host(), "/usr/bin/python3", "../clients/modbus_poll.py", "libmodbus", rtu, "1000", "1"),
		"pymodbus by Modbus TCP": lab.Run(t, fixture.Consumer.Host(), "/usr/bin/python3", "../clients/modbus_poll.py", "pymodbus", tcp, "2000", "1"),
	}

	// settle waits until each program has received new responses.
	settle := func() time.Duration {
		for name, master := range masters {
			right := modbustest.CountPolls(master.Output()).Right
			wait.For(t, "values for "+name, func() error {
				if have := modbustest.CountPolls(master.Output()); have.Right < right+10 {
					return fmt.Errorf("it has %+v", have)
				}
				return nil
			})
		}
		return fixture.Settle(t)
	}
	settle()
	state := map[string][]string{"owner": updatedState(t, fixture.Owner), "consumer": updatedState(t, fixture.Consumer)}

	replace := func(step, name, program string) {
		_, _ = s.App.SetReadDeadline(time.Time{}), s.Device.SetDeadline(time.Time{})
		s.StopSending = make(chan struct{})
		from, gaps, printed := zigbeestick.Now(), attachmentAt(t, fixture.Consumer, s.Link).Gaps, map[string]int{}
		for who, master := range masters {
			printed[who] = len(master.Output())
		}

		there, back := s.Traffic() // fails if the application is hung up
		agents[name].Program = program
		silent := s.Restart(agents[name].Restart)
		until := settle()
		s.Finish()

		gaps = attachmentAt(t, fixture.Consumer, s.Link).Gaps - gaps
		t.Logf("%s: PTY: %v without data, %d gaps; %s: %s; %s: %s", step, silent, gaps, there.Way, there, back.Way, back)
		for _, f := range []*restart.Numbers{there, back} {
			if f.Doubled+f.Reordered != 0 {
				t.Errorf("%s: %s: %s, want none duplicated or reordered", step, f.Way, f)
			}
			isLossy := f.Missing()+f.Torn != 0
			if isLossy && (name == "consumer" || gaps == 0) {
				t.Errorf("%s: %s: %s, with %d gaps; want loss only when the owner restarts, and reported as a gap", step, f.Way, f, gaps)
			}
		}

		for who, master := range masters {
			polls := modbustest.CountPolls(master.Output()[printed[who]:])
			if t.Logf("%s: %s: %+v", step, who, polls); polls.Wrong > 0 {
				t.Errorf("%s: %s read %d wrong values, want none", step, who, polls.Wrong)
			}
		}

		for i, way := range ways {
			var cost zigbeetest.Cost
			cost.Add(fixture.Timeline(i), from, until)
			t.Logf("%s: %v:\n%s\n%v", step, way, zigbeetest.Columns, cost)
			if cost.Doubled > 0 {
				t.Errorf("%s: %v: %d duplicates, want none", step, way, cost.Doubled)
			}
			if cost.Late != nil {
				t.Errorf("%s: %v: late commands = %v, want none", step, way, cost.Late)
			}
			if name == "consumer" && !cost.IsSurvived() {
				t.Errorf("%s: %v: got %v, want the program to survive the consumer's restart", step, way, cost)
			}
		}
	}

	for _, to := range []struct{ name, program string }{{"this tree", now}, {newest.Version, before}} {
		for _, name := range order {
			replace(fmt.Sprintf("the %s goes to %s", name, to.name), name, to.program)
		}
		for name, a := range agents {
			awaitState(t, a, state[name])
			t.Logf("with %s, the %s has the same state, and no problem: %q", to.name, name, state[name])
		}
	}
}

// attachmentAt returns the agent's attachment at a link or an address.
func attachmentAt(t *testing.T, a *lab.Agent, where string) client.Attachment {
	t.Helper()
	all, err := a.Client().Attachments(t.Context())
	i := slices.IndexFunc(all, func(at client.Attachment) bool { return at.Where == where })
	if i < 0 {
		t.Fatalf("no attachment at %s among %+v: %v", where, all, err)
	}
	return all[i]
}
