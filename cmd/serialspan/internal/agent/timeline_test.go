package agent_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/output"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/view"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/meshtest"
	"github.com/serialspan/serialspan/tests/scope"
)

// hostClock simulates a host's wall clock and uptime on top of virtual time, which starts in the year 2000.
type hostClock struct {
	hasBattery bool // without a battery, the clock resets to 2016 on every boot

	mu     sync.Mutex
	booted time.Time
}

func (c *hostClock) boot() *hostClock {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.booted = time.Now()
	return c
}

func (c *hostClock) Boot() (string, time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return fmt.Sprint(c.booted.UnixNano()), time.Since(c.booted)
}

func (c *hostClock) Wall() int64 {
	if c.hasBattery {
		return time.Now().AddDate(26, 0, 0).UnixMilli()
	}
	_, uptime := c.Boot()
	return time.Date(2016, 1, 1, 0, 0, 0, 0, time.UTC).Add(uptime).UnixMilli()
}

// timelineFixture is a faultFixture at 03:00, in which a program has been using the device for a minute. The clock on shed
// is wrongly set to 2016.
type timelineFixture struct {
	*faultFixture
	began time.Time // 03:00 in virtual time
}

func newTimelineFixture(t *testing.T, rule func(*configs.Rule)) *timelineFixture {
	time.Sleep(2*time.Hour + 58*time.Minute)
	f := &timelineFixture{faultFixture: newFaultFixture(t, rand.New(rand.NewPCG(1, 1)), false), began: time.Now().Truncate(time.Hour).Add(time.Hour)}
	f.rule = rule
	f.shed.clock, f.desk.clock = (&hostClock{}).boot(), (&hostClock{hasBattery: true}).boot()
	for _, n := range []*node{f.shed, f.desk} {
		n.stop()
		if err := os.Remove(eventsFile(n)); err != nil {
			t.Fatal(err)
		}
		f.start(n)
	}
	time.Sleep(time.Minute)
	f.app = f.run(f.desk, 1000, programStyles[0], session.TakeNormal)
	time.Sleep(time.Until(f.began))
	return f
}

func eventsFile(n *node) string { return filepath.Join(n.dir, "events-v1") }

// cutPower simulates a power failure. The node notifies no other members, and stores no further events.
func (f *timelineFixture) cutPower(n *node) {
	synctest.Wait()
	stored, err := os.ReadFile(eventsFile(n))
	n.crash()
	if err != nil || os.WriteFile(eventsFile(n), stored, 0o600) != nil {
		f.t.Fatal(err)
	}
}

// stopAtRest stops a program one second after its last write, so that no data is in flight.
func stopAtRest(p *testProgram) {
	size := p.size.Swap(0)
	time.Sleep(time.Second)
	time.AfterFunc(time.Second, func() { p.size.Store(size) }) // the writer needs a non-empty write to notice that the use has ended
	p.stop()
}

// restartBoth ends the program, and restarts both agents.
func (f *timelineFixture) restartBoth() {
	stopAtRest(f.app)
	for _, n := range []*node{f.shed, f.desk} {
		time.Sleep(20 * time.Second)
		n.stop()
		time.Sleep(time.Second)
		f.start(n)
	}
	time.Sleep(20 * time.Second)
}

// timeline returns what `serialspan events lock --since 03:00` prints at a node.
func (f *timelineFixture) timeline(at *node, columns int) (text string, report client.DeviceReport) {
	report, err := at.Timeline(f.t.Context(), "lock")
	if err != nil {
		f.t.Fatal(err)
	}
	events := slices.DeleteFunc(slices.Clone(report.Events), func(e client.Event) bool { return time.Duration(e.Ago) > time.Since(f.began)+time.Second })
	page := &output.Page{Columns: columns}
	view.Events(page, client.EventsAnswer{Events: events, Note: report.Note}, time.Now().UTC().Add(100*time.Millisecond))
	return page.Out.String() + page.Notes.String(), report
}

// wantLines checks that the output has lines matching the given patterns, in order. A * matches any text.
func wantLines(t *testing.T, story string, want ...string) {
	t.Helper()
	for line := range strings.Lines(story) {
		if len(want) > 0 && matches(line, want[0]) {
			want = want[1:]
		}
	}
	if len(want) > 0 {
		t.Errorf("the timeline lacks %q:\n%s", want[0], story)
	}
}

func matches(line, pattern string) (ok bool) {
	for part := range strings.SplitSeq(pattern, "*") {
		if _, line, ok = strings.Cut(line, part); !ok {
			return false
		}
	}
	return true
}

// A fault interrupts a program at 03:00. The device's timeline must still show the cause after both agents have
// been restarted.
func TestTimelineShowsCause(t *testing.T) {
	cut := func(f *timelineFixture, d time.Duration) {
		shed, desk := f.uplink()
		f.net.Cut([]*meshtest.Node{shed}, []*meshtest.Node{desk})
		time.Sleep(d)
		f.net.Heal([]*meshtest.Node{shed}, []*meshtest.Node{desk})
	}

	for _, test := range []struct {
		name  string
		cause func(f *timelineFixture)
		day   byte // a state that must appear in the 24-hour summary
		want  []string
	}{
		{"unplugged", func(f *timelineFixture) {
			f.stick.set(false, nil)
			time.Sleep(40 * time.Second)
			f.stick.set(true, nil)
		}, client.DayAway, []string{
			"03:00:0*shed  lock was unplugged from shed, while desk was using it",
			"shed  problem: *unplugged",
			"03:00:3*desk  lock: a program of user 1000 was hung up after an outage of 30 s: the device on shed was unplugged",
			"03:00:4*shed  lock was plugged back into shed",
		}},
		{"silent stick", func(f *timelineFixture) { f.stick.hung.Store(true) }, client.DayOutage, []string{
			"03:00:*shed  lock on shed is silent: it has not responded to several writes",
			"shed  problem: *lock*silent",
		}},
		{"host off", func(f *timelineFixture) {
			f.cutPower(f.shed)
			time.Sleep(2 * time.Minute)
			f.shed.clock.(*hostClock).boot()
			f.start(f.shed)
		}, client.DayAway, []string{
			"03:00:1*desk  lock: a program of user 1000 was hung up after an outage of 17 s: shed did not respond",
			"shed  before Jan  1 03:02:00: shed lost power, crashed or was reset",
			"03:02:00  shed  the agent on shed started",
		}},
		{"hang-up after an outage", func(f *timelineFixture) { cut(f, 21*time.Second) }, client.DayOutage, []string{
			"03:00:1*desk  lock: a program of user 1000 was hung up after an outage of 17 s: shed did not respond",
		}},
		{"bridged outage", func(f *timelineFixture) { cut(f, 5*time.Second) }, client.DayOutage, []string{
			"03:00:0*desk  lock: a program of user 1000 had an outage of *, and its session resumed: shed did not respond",
			"desk  lock: up to * bytes from a program of user 1000 to the device were lost: they were too old",
		}},
		{"takeover", func(f *timelineFixture) {
			thief := f.run(f.desk, 1001, programStyles[2], session.TakeForce)
			time.Sleep(15 * time.Second)
			stopAtRest(thief)
		}, client.DayOutage, []string{
			"03:00:00  shed  lock: desk (port) took the device from desk (pty)",
			"03:00:15  desk  lock: a program of user 1000 was hung up after an outage of 15 s: the device was taken by desk (port)",
		}},
	} {
		if !scope.HasCase(t, test.name == "unplugged" || test.name == "host off") {
			continue
		}
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newTimelineFixture(t, func(r *configs.Rule) { r.MaxStale = configs.Age(2 * time.Second) })
				test.cause(f)
				time.Sleep(40 * time.Second)
				if _, report := f.timeline(f.desk, 0); strings.IndexByte(report.Day.States, test.day) < 0 {
					t.Errorf("the 24-hour summary lacks the state %c: %s", test.day, report.Day.States)
				}

				f.restartBoth()
				story, report := f.timeline(f.desk, 0)
				wantLines(t, story, append(test.want, "shed  the agent on shed was stopped", "shed  the agent on shed started", "desk  the agent on desk was stopped", "desk  the agent on desk started")...)
				if strings.Count(story, "lock was unplugged") > 1 || strings.Count(story, "the agent on shed was stopped") > 1 {
					t.Errorf("an event is listed by both hosts, want it once:\n%s", story)
				}
				if day := report.Day.States; len(day) != 288 || strings.Trim(day[:280], "?") != "" || strings.IndexByte(day, client.DayAway) < 0 {
					t.Errorf("the 24-hour summary is %s, want 288 states with shed's restart near the end", day)
				}
				if test.name == "unplugged" {
					wantLines(t, story, "shed  problem ended after *unplugged")
				}

				story, _ = f.timeline(f.desk, 80)
				t.Logf("serialspan events lock --since 03:00\n%s", story)
			})
		})
	}
}

func TestTimelineShowsCauseAtFullSize(t *testing.T) { TestTimelineShowsCause(t) }

// If the owner is still offline after the consumer has restarted, the timeline shows the consumer's own events.
func TestTimelineWithOwnerOffline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newTimelineFixture(t, nil)
		f.cutPower(f.shed)
		time.Sleep(time.Minute)
		f.app.stop()
		time.Sleep(time.Minute)
		f.cutPower(f.desk)
		time.Sleep(time.Until(f.began.Add(2*time.Hour + time.Minute)))
		f.desk.clock.(*hostClock).boot()
		f.start(f.desk)

		story, _ := f.timeline(f.desk, 0)
		wantLines(t, story, "03:00:1*was hung up*shed did not respond", "desk  between Jan  1 03:0* and 05:01:00: desk lost power", "these are only the events from desk")
		for name, exists := range map[string]bool{"lokc": false, "lock@shde": false, "lock@shed": true} {
			if _, err := f.desk.Timeline(t.Context(), name); (err == nil) != exists {
				t.Errorf("Timeline(%s) returned %v, want success = %v", name, err, exists)
			}
		}

		note := slices.IndexFunc(f.desk.Status().Notes, func(p client.Problem) bool { return p.Code == "note-recent-events" })
		if note >= 0 {
			t.Errorf("the notes are %+v, want none about recent events after two hours", f.desk.Status().Notes)
		}
	})
}

// A member that is not in the allow list sees neither events from earlier runs nor program names. A request from
// version 0.2.0 gets only the device's own events.
func TestTimelineRespectsAllowList(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newTimelineFixture(t, nil)
		guest := f.start(&node{name: "guest", join: f.desk.join})
		replug := func() {
			f.stick.set(false, nil)
			time.Sleep(3 * time.Second)
			f.stick.set(true, nil)
			time.Sleep(3 * time.Second)
		}

		replug()
		f.app.stop()
		f.restartShed(func(r *configs.Rule) { r.Allow = []string{f.desk.Status().ID.String()} })
		time.Sleep(10 * time.Second)
		pod := f.run(f.desk, 0, programStyles[3], session.TakeNormal)
		time.Sleep(10 * time.Second)
		replug()

		for _, story := range []int{0, 100} {
			listed, other := f.desk.AskForEvents(f.shed.Status().ID, "lock", story), guest.AskForEvents(f.shed.Status().ID, "lock", story)
			if have := kinds(other.Events); !slices.Equal(have, []client.EventKind{client.EventUnplugged, client.EventBack}) || other.Day != nil || strings.Contains(fmt.Sprint(other), "home/zwave") {
				t.Errorf("the guest got %+v, want only the latest replug, without a daily summary or program name", other)
			}
			text := fmt.Sprint(listed.Events)
			if n := strings.Count(text, "lock was unplugged"); n != 2 {
				t.Errorf("desk got %d unplug events, want 2: %s", n, text)
			}
			if !strings.Contains(text, "home/zwave") || listed.Sessions[0].User == "" {
				t.Errorf("desk got %+v, want the program named in the events and the session", listed)
			}
			if strings.Contains(text, "started") != (story > 0) {
				t.Errorf("desk got %s, want the agent's start included = %v", text, story > 0)
			}
		}

		pod.stop()
		f.stick.set(true, occupiedError{})
		time.Sleep(10 * time.Second)
		if d := guest.Devices()[0]; d.State != client.DeviceInUse || strings.Contains(d.Detail, "gpsd") {
			t.Errorf("the guest sees %+v, want it in use without the local program's name", d)
		}

		story, _ := f.timeline(guest, 0)
		wantLines(t, story, "guest is not in the device's allow list")
		if notes := fmt.Sprint(f.desk.Status().Notes); !strings.Contains(notes, "gaps recently see: serialspan events lock") {
			t.Errorf("desk has the notes %s, want one about recent gaps", notes)
		}
	})
}

// TestStateWritesAreFew counts the writes to both state directories while a stick in use is replugged every 5 s
// for an hour, and then during an idle hour. With -short, each period is five minutes.
func TestStateWritesAreFew(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newClusterFixture(t, meshtest.Link{Delay: 10 * time.Millisecond})
		s := newStick()
		shed := f.start(s.node("shed", nil))
		desk := f.start(&node{name: "desk", join: []string{shed.addr.String()}})
		s.plug("shed")
		f.net.WaitFor(5*time.Second, "the stick at the desk", desk.resolves("stick"))
		uses := desk.ProgramUses(1000, "stick")
		port, err := client.New(client.Config{Sessions: &uses}).OpenPort(t.Context(), "stick", client.PortOptions{})
		if err != nil {
			t.Fatal(err)
		}
		defer port.Close()

		minutes := 60
		if scope.IsShort() {
			minutes = 5
		}
		time.Sleep(3 * time.Minute) // let the write rate limit refill to its burst of 20
		counters := map[string]func() map[string]int{"shed": countWrites(t, shed.dir), "desk": countWrites(t, desk.dir)}
		for range 12 * minutes {
			s.plug("")
			time.Sleep(2 * time.Second)
			s.plug("shed")
			time.Sleep(3 * time.Second)
		}

		for name, count := range counters {
			writes, all := count(), 0
			for _, n := range writes {
				all += n
			}
			info, _ := os.Stat(filepath.Join(map[string]*node{"shed": shed, "desk": desk}[name].dir, "events-v1"))
			t.Logf("%s: %d writes in %d minutes: %v; events-v1 has %d bytes", name, all, minutes, writes, info.Size())
			if n := writes["events-v1"]; n < minutes || n > 20+minutes || all > n+4 {
				t.Errorf("%s: the writes are %v, want %d to %d for events-v1 and at most 4 others", name, writes, minutes, 20+minutes)
			}
		}
		events := slices.DeleteFunc(desk.Events(0), func(e client.Event) bool { return e.Kind != client.EventOutage })
		if len(events) != 1 || events[0].Times != 12*minutes {
			t.Errorf("the repeats are not merged: %v", events)
		}

		time.Sleep(4 * time.Minute) // start counting after the periodic save of the member list, ten minutes after startup
		for _, count := range counters {
			count()
		}
		time.Sleep(time.Duration(minutes) * time.Minute)
		for name, count := range counters {
			if writes := count(); len(writes) > 0 {
				t.Errorf("%s: the writes while idle are %v, want none", name, writes)
			}
		}
	})
}
