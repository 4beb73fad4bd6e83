package publish_test

import (
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/identity"
)

// allOptions sets every field to a nonzero value.
var allOptions = profile.Options{
	Profile: profile.ProfileNone, Protocol: profile.ProtocolModbus, Busy: profile.BusyShare,
	Hold: 2 * time.Minute, History: 1e6, KeepHistory: true, Expect: 30 * time.Second, Standby: true, MaxStale: time.Second,
	MaxStaleToDevice: 2 * time.Second,
}

// Every field of Options is handled by Choice.Over, Rule.Settings and Options.Or.
func TestNoOptionIsForgotten(t *testing.T) {
	options, rule := reflect.ValueOf(allOptions), profile.Choice{Options: allOptions}.Over(profile.Rule{})
	for field, value := range options.Fields() {
		if value.IsZero() || !reflect.ValueOf(rule).FieldByName(field.Name).Equal(value) {
			t.Errorf("%s does not reach the rule", field.Name)
		}
	}
	if set := slices.DeleteFunc(rule.Settings(), func(s profile.Setting) bool { return s.Value == "" }); len(set) != options.NumField() {
		t.Errorf("the rule has the settings %v, want %d", set, options.NumField())
	}
	if none := (profile.Options{}); none.Or(allOptions) != allOptions || allOptions.Or(none) != allOptions {
		t.Errorf("Or loses an option: %+v", none.Or(allOptions))
	}
}

// The options of successive publish commands take effect and accumulate. They are dropped from the saved choices
// once a rule has the same settings.
func TestPublishOptions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var kept []profile.Choice
		f := bridgetest.NewFixture(t, publish.Config{OnChoices: func(all []profile.Choice) { kept = all }}, bridgetest.Zwave)
		defer f.Close()
		say := func(choice profile.Choice) client.SerialPort {
			t.Helper()
			port, err := f.Publisher.Publish(t.Context(), bridgetest.Zwave.Path, choice)
			if err != nil {
				t.Fatal(err)
			}
			return port
		}

		say(profile.Choice{Name: "meter", Options: profile.Options{Busy: profile.BusyRefuse}})
		port := say(profile.Choice{Options: profile.Options{History: 64e3, Hold: time.Minute}})
		if want := `name: "meter", busy: refuse, hold: 1m0s, history: 64kB}`; !strings.HasSuffix(port.Rule, want) {
			t.Errorf("suggested rule = %s, want the suffix %s", port.Rule, want)
		}

		open := session.Open{Device: "meter", Take: session.TakeNormal}
		if _, err := f.TryOwner(identity.NodeID{1}, open); err != nil {
			t.Fatal(err)
		}
		if _, err := f.TryOwner(identity.NodeID{2}, open); !errors.Is(err, session.CodeBusy) {
			t.Errorf("open by a second program = %v, want CodeBusy", err)
		}

		rule := profile.Rule{Match: kept[0].Match, Name: "meter", Busy: profile.BusyRefuse, Hold: time.Minute}
		for _, want := range []int{1, 0} {
			f.Publisher.Update(profile.Policy{Rules: []profile.Rule{rule}})
			synctest.Wait()
			if len(kept) != want {
				t.Errorf("choices with history %d in the rule = %+v, want %d", rule.History, kept, want)
			}
			rule.History = 64e3
		}
	})
}

// Publish validates its options together with the port's rule, and rejects the same combinations as the
// configuration does.
func TestPublishRefusesOptions(t *testing.T) {
	for _, test := range []struct {
		rule    profile.Rule
		options profile.Options
		want    string // substring of the error, or empty for no error
	}{
		{profile.Rule{}, profile.Options{Profile: "modbus"}, `--profile: "modbus" is not a known profile; add it to devices.profiles_dir, or use one of: a-zigbee-stick, a-zwave-stick, none`},
		{profile.Rule{}, profile.Options{Protocol: profile.ProtocolModbus, Busy: profile.BusyKick}, "--busy share"},
		{profile.Rule{Protocol: profile.ProtocolModbus}, profile.Options{Busy: profile.BusyWait}, "--busy share"},
		{profile.Rule{Busy: profile.BusyRefuse}, profile.Options{Protocol: profile.ProtocolModbus}, "--busy share"},
		{profile.Rule{HUPCL: line.DriveOn}, profile.Options{Protocol: profile.ProtocolModbus}, "remove hupcl"},
		{profile.Rule{CloseUnused: true}, profile.Options{History: 1e6}, "devices.rules[0].close_unused: history keeps the port open; remove close_unused"},
		{profile.Rule{}, profile.Options{KeepHistory: true}, "--history 1MB"},
		{profile.Rule{History: 1e6}, profile.Options{KeepHistory: true}, ""},
		{profile.Rule{}, profile.Options{Protocol: profile.ProtocolModbus, Busy: profile.BusyShare, Profile: profile.ProfileNone}, ""},
		{profile.Rule{}, profile.Options{Standby: true}, "--standby: requires a gateway"},
	} {
		synctest.Test(t, func(t *testing.T) {
			test.rule.Match = profile.Match{VID: "0658"}
			f := bridgetest.NewFixture(t, publish.Config{Policy: profile.Policy{Rules: []profile.Rule{test.rule}}}, bridgetest.Zwave)
			defer f.Close()

			_, err := f.Publisher.Publish(t.Context(), bridgetest.Zwave.Path, profile.Choice{Options: test.options})
			switch {
			case test.want == "":
				if err != nil {
					t.Errorf("Publish(%+v) = %v, want nil", test.options, err)
				}
			case !errors.Is(err, client.Invalid):
				t.Errorf("Publish(%+v) = %v, want Invalid", test.options, err)
			case !strings.Contains(err.Error(), test.want):
				t.Errorf("Publish(%+v) = %q, want it to contain %q", test.options, err, test.want)
			}

			if by := f.Publisher.Ports()[0].By; (by == client.ByCommand) != (err == nil) {
				t.Errorf("Publish(%+v) = %v and By = %s, want %s only after success", test.options, err, by, client.ByCommand)
			}
		})
	}
}
