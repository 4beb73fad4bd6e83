package ruleset

import (
	"reflect"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/registry"
)

func TestRadioKindKeepsWiring(t *testing.T) {
	detected := profile.Profile{
		Name: "model", Kind: "zigbee", Matches: []profile.Match{{VID: "0403"}}, Radio: "ezsp", Hold: 2 * time.Minute, MaxStaleToDevice: 9 * time.Second,
		Line: line.Settings{Baud: 460800, DataBits: 8}, DTR: line.DriveOff, RTS: line.DriveOn, Recipes: []profile.Recipe{{Name: "run"}},
	}
	thread := profile.Profile{Name: "thread", Kind: "thread", Line: line.Default(), MaxStale: 2 * time.Second}
	set := Set{Policy: profile.Policy{Profiles: []profile.Profile{detected, thread, {Name: "zigbee", Kind: "zigbee"}}}}
	stick := profile.Candidate{Hardware: registry.Hardware{VID: "0403"}}
	thread.Line, thread.DTR, thread.RTS, thread.Recipes = detected.Line, line.DriveOff, line.DriveOn, detected.Recipes
	for kind, want := range map[string]profile.Profile{"thread": thread, "zigbee": detected, "": detected} {
		if have, _ := set.profileFor(profile.Rule{Kind: kind}, stick); !reflect.DeepEqual(have, want) {
			t.Errorf("profile for kind %q = %+v, want %+v", kind, have, want)
		}
	}
}
