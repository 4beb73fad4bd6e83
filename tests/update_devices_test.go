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

// testUpdateWithDevices updates two hosts from 0.2.0, one after the other. Meanwhile numbered lines
// pass a PTY, libmodbus and pymodbus poll a bus, and zigbee-herdsman uses two sticks. The PTY's device
// and three attachments are stored by commands of 0.2.0. The log says what each update has cost.
func testUpdateWithDevices(t *testing.T, order ...string) {
	lab.NeedTools(t, "node", "npm", "python3")
	before, now, bus := lab.ProgramOf(t, release020), lab.Program(t), lab.NewModbusBus(t, 38400)
	ways := slices.Concat(zigbeeWays(zigbeestick.SiliconLabs, 5, "pty"), zigbeeWays(zigbeestick.TI, 5, "pty"))
	bed := newZigbeeBed(t, before, before, ways, lab.Settings{"match": lab.Settings{"path": bus.Path}, "name": "bus", "line": "38400n81", "protocol": "modbus"})
	agents := map[string]*lab.Agent{"owner": bed.owner, "consumer": bed.consumer}
	s := &restarted{t: t, device: lab.NewTTY(t), edge: bed.owner, consumer: bed.consumer}
	bed.owner.MustRun("publish", s.device.Path, "--name", "stick", "--line", "115200n81")
	bed.consumer.WaitDevice("stick")
	s.open()
	rtu, tcp := filepath.Join(bed.consumer.Dir, "bus"), "127.0.0.1:5020"
	bed.consumer.MustRun("attach", "bus", "--pty", rtu)
	bed.consumer.MustRun("attach", "bus", "--modbus", tcp)
	masters := map[string]*lab.Process{
		"libmodbus on a PTY":     lab.Run(t, bed.consumer.Host(), "/usr/bin/python3", "clients/modbus_poll.py", "libmodbus", rtu, "1000", "1"),
		"pymodbus by Modbus TCP": lab.Run(t, bed.consumer.Host(), "/usr/bin/python3", "clients/modbus_poll.py", "pymodbus", tcp, "2000", "1"),
	}
	// settle waits until each program has had new answers.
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
		return bed.settle(t)
	}
	settle()
	state := map[string][]string{"owner": updatedState(t, bed.owner), "consumer": updatedState(t, bed.consumer)}

	for _, name := range order {
		_, _ = s.app.SetReadDeadline(time.Time{}), s.device.SetDeadline(time.Time{})
		s.stop = make(chan struct{})
		from, gaps, printed := zigbeestick.Now(), attachmentAt(t, bed.consumer, s.link).Gaps, map[string]int{}
		for program, master := range masters {
			printed[program] = len(master.Output())
		}
		there, back := s.traffic() // fails if the application is hung up
		agents[name].Program = now
		silent := s.restart(agents[name].Restart)
		until := settle()
		s.finish()

		gaps = attachmentAt(t, bed.consumer, s.link).Gaps - gaps
		t.Logf("update of the %s: PTY: %v without data, %d gaps; %s: %s; %s: %s", name, silent, gaps, there.way, there, back.way, back)
		for _, f := range []*numbers{there, back} {
			if isLossy := f.missing()+f.torn != 0; f.doubled+f.reordered != 0 || isLossy && (name == "consumer" || gaps == 0) {
				t.Errorf("update of the %s: %s: %s, and %d gaps", name, f.way, f, gaps)
			}
		}
		for program, master := range masters {
			polls := countPolls(master.Output()[printed[program]:])
			if t.Logf("update of the %s: %s: %+v", name, program, polls); polls.wrong > 0 {
				t.Errorf("update of the %s: %s has wrong values", name, program)
			}
		}
		for i, way := range ways {
			var cost zigbeeCost
			cost.add(bed.story(i), from, until)
			t.Logf("update of the %s: %v:\n%s\n%v", name, way, zigbeeColumns, cost)
			if cost.doubled > 0 || cost.late != nil || name == "consumer" && !cost.isSurvived() {
				t.Errorf("update of the %s: %v: too much harm, with %d doubled", name, way, cost.doubled)
			}
		}
	}
	for name, a := range agents {
		awaitState(t, a, state[name])
		t.Logf("the %s has the same state, and no problem: %q", name, state[name])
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
