package publish_test

import (
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/registry"
)

func TestWhatIsPublished(t *testing.T) {
	stick := bridgetest.USB("/dev/ttyACM0", "0658", "0200", "", "1-1")
	twin := bridgetest.USB("/dev/ttyACM1", "0658", "0200", "", "1-2")
	bridgeChip := bridgetest.USB("/dev/ttyUSB0", "10C4", "ea60", "abc", "1-3")
	uart := profile.Candidate{Path: "/dev/ttyS0"}
	console := profile.Candidate{Path: "/dev/ttyS1", Skip: "system console"}
	all := []profile.Candidate{stick, twin, bridgeChip, uart, console}
	named := func(m profile.Match, name string) []profile.Rule { return []profile.Rule{{Match: m, Name: name}} }

	tests := []struct {
		name    string
		publish profile.Publish
		rules   []profile.Rule
		there   []profile.Candidate
		want    []string
	}{
		{"known", profile.PublishKnown, nil, all, []string{
			"garage-zwave zwave 1-1 available", "garage-zwave-2 zwave 1-2 available"}},
		{"listed, nothing listed", profile.PublishListed, nil, all, nil},
		{"all", profile.PublishAll, nil, all, []string{
			"garage-serial serial /dev/ttyS0 available", "garage-serial-2 serial 1-3 available",
			"garage-zwave zwave 1-1 available", "garage-zwave-2 zwave 1-2 available"}},
		{"by IDs, in any case", profile.PublishListed, named(profile.Match{VID: "10c4", PID: "EA60"}, "lab"), all, []string{
			"lab serial 1-3 available"}},
		{"by port path", profile.PublishListed, named(profile.Match{Port: "1-2"}, "{{.Node}}.{{.Kind}}"), all, []string{
			"garage.zwave zwave 1-2 available"}},
		{"by serial number, which differs", profile.PublishListed, named(profile.Match{VID: "10c4", Serial: "abd"}, "lab"), all, nil},
		{"by path", profile.PublishListed, named(profile.Match{Path: "/dev/ttyS0"}, "generator"), all, []string{
			"generator serial /dev/ttyS0 available"}},
		{"the console is left alone", profile.PublishListed, named(profile.Match{Port: "", VID: "", Interface: "", Serial: "", PID: "", Path: ""}, "x"), all, nil},
	}

	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := bridgetest.NewFixture(t, publish.Config{Policy: profile.Policy{Publish: test.publish, Rules: test.rules}}, test.there...)
				defer f.Close()
				if have := f.Published(); !reflect.DeepEqual(have, test.want) {
					t.Errorf("published %q, want %q", have, test.want)
				}
			})
		})
	}
}

// A stick is unplugged, and returns as a different tty within the hold time. Its session continues.
func TestReplug(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := bridgetest.NewFixture(t, publish.Config{}, bridgetest.Zwave)
		defer f.Close()
		r := f.OpenRaw(f.Consumer(1, 0), "garage-zwave", session.TakeNormal)

		f.Set(func() { f.Present = nil })
		f.Port(bridgetest.Zwave.Path).Unplug(errors.New("input/output error"))
		time.Sleep(2 * time.Second)
		if d := f.Device("garage-zwave"); d.State != registry.StateAway {
			t.Errorf("state after the unplug = %v, want away", d.State)
		}

		moved := bridgetest.Zwave
		moved.Path = "/dev/ttyACM7"
		f.Set(func() { f.Present = []profile.Candidate{moved} })
		time.Sleep(5 * time.Second)
		if d := f.Device("garage-zwave"); d.State != registry.StateInUse {
			t.Errorf("state after the replug = %v, want in use", d.State)
		}

		if _, err := r.Write([]byte("hello")); err != nil {
			t.Fatal(err)
		}
		if have, err := bridgetest.ReadExactly(bridgetest.ReadFunc(f.Port(moved.Path).ToDevice.Read), 5); err != nil || string(have) != "hello" {
			t.Errorf("the device got %q, %v, want hello", have, err)
		}
		_ = r.Close()
	})
}

func TestFault(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := bridgetest.NewFixture(t, publish.Config{}, bridgetest.Zwave)
		defer f.Close()
		f.DialOwner(session.Open{Device: "garage-zwave"}).Close()
		port := f.Port(bridgetest.Zwave.Path)

		f.Set(func() { f.Broken = errors.New("open port: permission denied") })
		port.Unplug(errors.New("input/output error"))
		time.Sleep(time.Minute)
		d := f.Device("garage-zwave")
		if d.State != registry.StateFault || !strings.Contains(d.Detail, "permission denied") {
			t.Errorf("state, detail = %v, %q, want a fault with \"permission denied\"", d.State, d.Detail)
		}
		if f.Opens > 30 {
			t.Errorf("got %d opens in a minute, want at most 30", f.Opens)
		}

		f.Set(func() { f.Broken = nil })
		time.Sleep(10 * time.Second)
		if d := f.Device("garage-zwave"); d.State != registry.StateAvailable || d.Detail != "" {
			t.Errorf("state, detail after the repair = %v, %q, want available without a detail", d.State, d.Detail)
		}
	})
}

// TestUpdate: devices whose rules have not changed keep their port and their sessions.
func TestUpdate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lab := bridgetest.USB("/dev/ttyUSB0", "10c4", "ea60", "abc", "1-3")
		rules := []profile.Rule{{Match: profile.Match{VID: "10c4"}, Name: "lab"}}
		f := bridgetest.NewFixture(t, publish.Config{Policy: profile.Policy{Rules: rules}}, bridgetest.Zwave, lab)
		defer f.Close()
		r := f.OpenRaw(f.Consumer(1, 0), "garage-zwave", session.TakeNormal)

		f.Update(profile.Policy{})
		want := []string{"garage-zwave zwave 1-1 in-use"}
		if have := f.Published(); !reflect.DeepEqual(have, want) {
			t.Errorf("published %q, want %q", have, want)
		}

		rules[0].Name = "lab-2"
		f.Update(profile.Policy{Rules: rules})
		if have := f.Published(); len(have) != 2 || have[1] != "lab-2 serial 1-3 available" {
			t.Errorf("published = %q, want two devices, with lab-2 available", have)
		}

		rules[0].Name = "lab"
		f.Update(profile.Policy{Rules: rules})
		if have := f.Published(); len(have) != 2 || have[1] != "lab serial 1-3 available" {
			t.Errorf("published = %q, want two devices, with lab available", have)
		}

		rules[0].Name = "bench"
		f.Update(profile.Policy{Rules: rules})
		want = []string{"bench serial 1-3 available", want[0]}
		if have := f.Published(); !reflect.DeepEqual(have, want) {
			t.Errorf("published %q, want %q", have, want)
		}

		if f.Opens != 1 {
			t.Errorf("%d opens, want 1: nobody asked for the other port", f.Opens)
		}
		_ = r.Close()
	})
}

// A session survives changes to labels, profiles and the publish mode, until its own device is withdrawn.
func TestUpdatePolicy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lab := bridgetest.USB("/dev/ttyUSB0", "10c4", "ea60", "abc", "1-3")
		f := bridgetest.NewFixture(t, publish.Config{Policy: profile.Policy{Publish: profile.PublishAll, Labels: map[string]string{"zone": "garage"}, Profiles: bridgetest.Boards[:1]}}, bridgetest.Pinned, lab)
		defer f.Close()
		r := f.OpenRaw(f.Consumer(1, 0), "garage-board", session.TakeNormal)
		before := []string{"garage-board board 2-1 in-use", "garage-serial serial 1-3 available"}
		if have := f.Published(); !reflect.DeepEqual(have, before) {
			t.Errorf("published %q, want %q", have, before)
		}
		if d := f.Device("garage-board"); d.Labels["zone"] != "garage" {
			t.Errorf("labels of a device without a rule = %v, want zone=garage", d.Labels)
		}

		known := bridgetest.Boards[0]
		known.Recipes = append(slices.Clone(known.Recipes), profile.Recipe{Name: "run", Steps: []profile.Step{{DTR: line.DriveOn}}})
		f.Update(profile.Policy{Labels: map[string]string{"zone": "shed"}, Profiles: []profile.Profile{known}})
		if have := f.Published(); !reflect.DeepEqual(have, before[:1]) {
			t.Errorf("published %q, want %q", have, before[:1])
		}
		d := f.Device("garage-board")
		if d.Labels["zone"] != "shed" || !slices.Contains(d.Capabilities, "reset:run") {
			t.Errorf("labels = %v and capabilities = %v, want zone=shed and reset:run", d.Labels, d.Capabilities)
		}
		if f.Opens != 1 {
			t.Errorf("got %d opens, want 1, since no port setting changed", f.Opens)
		}

		if _, err := r.Write([]byte("on")); err != nil {
			t.Fatal(err)
		}
		if have, err := bridgetest.ReadExactly(bridgetest.ReadFunc(f.Port(bridgetest.Pinned.Path).ToDevice.Read), 2); err != nil || string(have) != "on" {
			t.Errorf("the device got %q, %v, want \"on\"", have, err)
		}

		f.Update(profile.Policy{Publish: profile.PublishListed})
		synctest.Wait()
		if s := r.(interface{ Status() use.Status }).Status(); !errors.Is(s.Err, session.CodeWithdrawn) {
			t.Errorf("the consumer's error = %v, want CodeWithdrawn", s.Err)
		}
		if _, err := r.Read(make([]byte, 1)); err == nil || len(f.Published()) != 0 {
			t.Errorf("after the withdrawal: Read = %v and published = %q, want an error and nothing", err, f.Published())
		}
		_ = r.Close()
	})
}

// State updates from a thousand short sessions are rate-limited, but the final state is published within a second.
func TestQuickSessions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		told := 0
		f := bridgetest.NewFixture(t, publish.Config{OnDevices: func([]registry.Device) { told++ }}, bridgetest.Zwave)
		defer f.Close()
		synctest.Wait()

		open := session.Open{Device: "garage-zwave", Take: session.TakeNormal}
		for range 1000 {
			f.DialOwner(open).Close()
			time.Sleep(5 * time.Millisecond)
		}
		synctest.Wait()
		if told < 20 || told > 30 {
			t.Errorf("OnDevices was called %d times in 5 s, want 20 to 30", told)
		}

		last := f.DialOwner(open)
		time.Sleep(time.Second)
		if d := f.Device("garage-zwave"); d.State != registry.StateInUse {
			t.Errorf("state a second later = %v, want in use", d.State)
		}
		last.Close()
	})
}
