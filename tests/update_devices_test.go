package tests

import (
	"fmt"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/zigbeestick"
	"github.com/serialspan/serialspan/tests/wait"
)

// testUpdateWithDevices upgrades two hosts from the newest release one at a time, and then downgrades them.
// Meanwhile, numbered lines flow through a PTY, libmodbus and pymodbus poll a bus, and zigbee-herdsman uses two
// sticks. The PTY's device and three attachments are created with the old release's commands. The test logs the
// impact of each step.
func testUpdateWithDevices(t *testing.T, order ...string) {
	lab.NeedTools(t, "node", "npm", "python3")
	newest := newestRelease()
	before, now, bus := lab.ProgramOf(t, newest.revision), lab.Program(t), lab.NewModbusBus(t, 38400)
	ways := slices.Concat(zigbeeWays(zigbeestick.SiliconLabs, 5, "pty"), zigbeeWays(zigbeestick.TI, 5, "pty"))
	fixture := newZigbeeFixture(t, before, before, ways, lab.Settings{"match": lab.Settings{"path": bus.Path}, "name": "bus", "line": "38400n81", "protocol": "modbus"})
	agents := map[string]*lab.Agent{"owner": fixture.owner, "consumer": fixture.consumer}

	s := &restarted{t: t, device: lab.NewTTY(t), edge: fixture.owner, consumer: fixture.consumer}
	fixture.owner.MustRun("publish", s.device.Path, "--name", "stick", "--line", "115200n81")
	fixture.consumer.WaitDevice("stick")
	s.open()

	rtu, tcp := filepath.Join(fixture.consumer.Dir, "bus"), "127.0.0.1:5020"
	fixture.consumer.MustRun("attach", "bus", "--pty", rtu)
	fixture.consumer.MustRun("attach", "bus", "--modbus", tcp)
	masters := map[string]*lab.Process{
		"libmodbus on a PTY":     lab.Run(t, fixture.consumer.Host(), "/usr/bin/python3", "clients/modbus_poll.py", "libmodbus", rtu, "1000", "1"),
		"pymodbus by Modbus TCP": lab.Run(t, fixture.consumer.Host(), "/usr/bin/python3", "clients/modbus_poll.py", "pymodbus", tcp, "2000", "1"),
	}

	// settle waits until each program has received new responses.
	settle := func() time.Duration {
		for name, master := range masters {
			right := countPolls(master.Output()).right
			wait.For(t, "values for "+name, func() error {
				if have := countPolls(master.Output()); have.right < right+10 {
					return fmt.Errorf("it has %+v", have)
				}
				return nil
			})
		}
		return fixture.settle(t)
	}
	settle()
	state := map[string][]string{"owner": updatedState(t, fixture.owner), "consumer": updatedState(t, fixture.consumer)}

	replace := func(step, name, program string) {
		_, _ = s.app.SetReadDeadline(time.Time{}), s.device.SetDeadline(time.Time{})
		s.stop = make(chan struct{})
		from, gaps, printed := zigbeestick.Now(), attachmentAt(t, fixture.consumer, s.link).Gaps, map[string]int{}
		for who, master := range masters {
			printed[who] = len(master.Output())
		}

		there, back := s.traffic() // fails if the application is hung up
		agents[name].Program = program
		silent := s.restart(agents[name].Restart)
		until := settle()
		s.finish()

		gaps = attachmentAt(t, fixture.consumer, s.link).Gaps - gaps
		t.Logf("%s: PTY: %v without data, %d gaps; %s: %s; %s: %s", step, silent, gaps, there.way, there, back.way, back)
		for _, f := range []*numbers{there, back} {
			if f.doubled+f.reordered != 0 {
				t.Errorf("%s: %s: %s, want none duplicated or reordered", step, f.way, f)
			}
			isLossy := f.missing()+f.torn != 0
			if isLossy && (name == "consumer" || gaps == 0) {
				t.Errorf("%s: %s: %s, with %d gaps; want loss only when the owner restarts, and reported as a gap", step, f.way, f, gaps)
			}
		}

		for who, master := range masters {
			polls := countPolls(master.Output()[printed[who]:])
			if t.Logf("%s: %s: %+v", step, who, polls); polls.wrong > 0 {
				t.Errorf("%s: %s read %d wrong values, want none", step, who, polls.wrong)
			}
		}

		for i, way := range ways {
			var cost zigbeeCost
			cost.add(fixture.timeline(i), from, until)
			t.Logf("%s: %v:\n%s\n%v", step, way, zigbeeColumns, cost)
			if cost.doubled > 0 {
				t.Errorf("%s: %v: %d duplicates, want none", step, way, cost.doubled)
			}
			if cost.late != nil {
				t.Errorf("%s: %v: late commands = %v, want none", step, way, cost.late)
			}
			if name == "consumer" && !cost.isSurvived() {
				t.Errorf("%s: %v: got %v, want the program to survive the consumer's restart", step, way, cost)
			}
		}
	}

	for _, to := range []struct{ name, program string }{{"this tree", now}, {newest.version, before}} {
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
