package publish_test

import (
	"errors"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/registry"
)

// Two sticks with the same serial number are told apart by their USB ports, even while one of them is unplugged.
func TestTwins(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := bridgetest.USB("/dev/ttyUSB0", "10c4", "ea60", "0001", "1-1"), bridgetest.USB("/dev/ttyUSB1", "10c4", "ea60", "0001", "1-2")
		rules := []profile.Rule{{Match: profile.Match{VID: "10c4"}, Name: "meter"}}
		f := bridgetest.NewFixture(t, publish.Config{Policy: profile.Policy{Rules: rules}}, a)
		defer f.Close()

		for _, step := range []struct {
			there []profile.Candidate
			want  []string
		}{
			{[]profile.Candidate{a, b}, []string{"meter serial 1-1 available", "meter-2 serial 1-2 available"}},
			{[]profile.Candidate{b}, []string{"meter serial 1-1 away", "meter-2 serial 1-2 available"}},
			{[]profile.Candidate{b, a}, []string{"meter serial 1-1 available", "meter-2 serial 1-2 available"}},
		} {
			f.Set(func() { f.Present = step.there })
			time.Sleep(2 * time.Second)
			if have := f.Published(); !reflect.DeepEqual(have, step.want) {
				t.Errorf("published %q, want %q", have, step.want)
			}
		}
	})
}

// A stick without a serial number keeps its name in the same USB port, or if it moves to a different port quickly.
func TestSameStick(t *testing.T) {
	stick := func(n, port string) profile.Candidate {
		return bridgetest.USB("/dev/ttyACM"+n, "0658", "0200", "", port)
	}

	synctest.Test(t, func(t *testing.T) {
		f := bridgetest.NewFixture(t, publish.Config{})
		defer f.Close()

		for _, step := range []struct {
			what  string
			wait  time.Duration
			there []profile.Candidate
			want  []string
		}{
			{"one", 0, []profile.Candidate{stick("0", "1-1")}, []string{"garage-zwave zwave 1-1 available"}},
			{"unplugged", 5 * time.Second, nil, []string{"garage-zwave zwave 1-1 away"}},
			{"at another port", 0, []profile.Candidate{stick("0", "1-2")}, []string{"garage-zwave zwave 1-2 available"}},
			{"a second", 0, []profile.Candidate{stick("0", "1-2"), stick("1", "1-3")},
				[]string{"garage-zwave zwave 1-2 available", "garage-zwave-2 zwave 1-3 available"}},
			{"both unplugged", time.Second, nil, []string{"garage-zwave zwave 1-2 away", "garage-zwave-2 zwave 1-3 away"}},
			{"and back in another order", 0, []profile.Candidate{stick("0", "1-3"), stick("1", "1-2")},
				[]string{"garage-zwave zwave 1-2 available", "garage-zwave-2 zwave 1-3 available"}},
			{"one unplugged", time.Second, []profile.Candidate{stick("0", "1-3")},
				[]string{"garage-zwave zwave 1-2 away", "garage-zwave-2 zwave 1-3 available"}},
			{"and soon at another port", 0, []profile.Candidate{stick("0", "1-3"), stick("1", "1-4")},
				[]string{"garage-zwave zwave 1-4 available", "garage-zwave-2 zwave 1-3 available"}},
			{"unplugged for long", time.Hour, []profile.Candidate{stick("0", "1-3")},
				[]string{"garage-zwave zwave 1-4 away", "garage-zwave-2 zwave 1-3 available"}},
			{"a third, or is it", 0, []profile.Candidate{stick("0", "1-3"), stick("1", "1-5")},
				[]string{"garage-zwave zwave 1-4 away", "garage-zwave-2 zwave 1-3 available", "garage-zwave-3 zwave 1-5 available"}},
		} {
			f.Plug(step.there...)
			time.Sleep(2*time.Second + step.wait)
			if have := f.Published(); !reflect.DeepEqual(have, step.want) {
				t.Errorf("%s: published %q, want %q", step.what, have, step.want)
			}
		}
	})
}

// The system console and ports without hardware are never opened, and the reason is reported.
func TestLeftAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		console := profile.Candidate{Path: "/dev/ttyS0", Skip: "console"}
		empty := profile.Candidate{Path: "/dev/ttyS1", Skip: "no hardware"}
		rules := []profile.Rule{{Match: profile.Match{Path: console.Path}, Name: "con"}}
		f := bridgetest.NewFixture(t, publish.Config{Policy: profile.Policy{Publish: profile.PublishAll, Rules: rules}}, console, empty)
		defer f.Close()

		d := f.Device("con")
		if d.State != registry.StateFault || d.Detail != publish.DetailConsole {
			t.Errorf("state, detail = %v, %q, want fault, %q", d.State, d.Detail, publish.DetailConsole)
		}
		time.Sleep(time.Minute)
		if have := f.Published(); len(have) != 1 || f.Opens != 0 {
			t.Errorf("published = %q with %d opens, want one device and no opens", have, f.Opens)
		}

		problems := f.Publisher.Diagnose()
		if len(problems) != 1 || problems[0].Object != "device con" || !strings.Contains(problems[0].Next, "console=ttyS0") {
			t.Fatalf("the problems are %q, want the advice to remove console=ttyS0", problems)
		}

		advice := problems[0].Next
		want := []client.SerialPort{
			{Candidate: console, Device: "con", By: "devices.rules[0]", Why: "skipped: console", Next: advice, Settings: client.PortSettings{
				Name: client.PortSetting{Value: "con", By: "devices.rules[0]"}, Kind: client.PortSetting{Value: "serial", By: client.ByDefault},
				Line: client.PortSetting{Value: "115200n81", By: client.ByDefault}, Busy: client.PortSetting{Value: "kick", By: client.ByDefault},
				Hold: client.PortSetting{Value: "15s", By: client.ByDefault},
			}, StaleLimits: client.PortStaleLimits{MaxStale: client.PortSetting{Value: "off", By: client.ByDefault}}},
			{Candidate: empty, Why: "there is no hardware behind it"},
		}
		if have := f.Publisher.Ports(); !reflect.DeepEqual(have, want) {
			t.Errorf("ports %+v, want %+v", have, want)
		}

		if _, err := f.Consumer(1, 0).Open("con", client.PortOptions{Take: client.TakeForce}); !errors.Is(err, session.CodeGone) {
			t.Errorf("open of the console = %v, want CodeGone", err)
		}
	})
}
