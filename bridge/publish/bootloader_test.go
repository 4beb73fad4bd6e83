package publish_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/identity"
)

func TestBootloaderStandsIn(t *testing.T) {
	board, other := bridgetest.USB("/dev/ttyACM0", "2341", "8036", "HIDPC7", "1-1"), bridgetest.USB("/dev/ttyACM0", "0403", "6001", "METER7", "1-1")
	loader := bridgetest.USB("/dev/ttyACM1", "2341", "0036", "", "1-1")
	farLoader, unlisted, movedBoard := loader, loader, board
	farLoader.Hardware.Port, unlisted.Hardware.PID, movedBoard.Hardware.Port = "1-2", "0037", "1-3"
	leonardo := profile.Profile{Name: "leonardo", Kind: "board", Matches: []profile.Match{{VID: "2341", PID: "8036"}}, Bootloaders: []profile.Match{{VID: "2341", PID: "0036"}}}

	type plugged = []profile.Candidate
	for name, scenario := range map[string]struct {
		match   profile.Match
		steps   []plugged
		restart bool
		ownRule bool
		want    string // the path that must be opened, or empty if the open must fail
	}{
		"at once":                  {steps: []plugged{{loader}}, want: loader.Path},
		"after a pause":            {steps: []plugged{nil, {loader}}, want: loader.Path},
		"with a rule by path":      {match: profile.Match{Path: board.Path}, steps: []plugged{{loader}}, want: loader.Path},
		"over a restart":           {steps: []plugged{{loader}}, restart: true, want: loader.Path},
		"and back":                 {steps: []plugged{{loader}, {board}}, want: board.Path},
		"in another port":          {steps: []plugged{{farLoader}}},
		"that no profile lists":    {steps: []plugged{{unlisted}}},
		"after another stick":      {steps: []plugged{{other}, {loader}}},
		"with a rule of its own":   {steps: []plugged{{loader}}, ownRule: true},
		"while the board is there": {steps: []plugged{{loader, movedBoard}}, want: board.Path},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				if scenario.match == (profile.Match{}) {
					scenario.match = profile.Match{Serial: "HIDPC7"}
				}
				var config publish.Config
				config.OnNames = func(all []publish.Named) { config.Names = all }
				config.Policy = profile.Policy{Profiles: []profile.Profile{leonardo}, Rules: []profile.Rule{{Match: scenario.match, Name: "leo", Allow: []identity.NodeID{{1}}}}}
				var replugged string
				config.Ports.Replug = func(_, ids string) (bool, error) { replugged = ids; return true, nil }
				if scenario.ownRule {
					config.Policy.Rules = append(config.Policy.Rules, profile.Rule{Match: leonardo.Bootloaders[0], Name: "loader"})
				}

				f := bridgetest.NewFixture(t, config, board)
				defer f.Close()
				for _, here := range slices.Insert(scenario.steps, 0, plugged{board}) {
					f.Plug(here...)
					time.Sleep(3 * time.Second)
				}
				if scenario.restart {
					f.RestartOwnerWith(func() publish.Config { return config })
				}

				if f.Publisher.Allows("leo", identity.NodeID{2}) || f.Device("leo").Hardware.PID != "8036" {
					t.Errorf("device = %+v, want PID 8036 and no access for member 2", f.Device("leo"))
				}

				p, err := f.TryOwner(identity.NodeID{1}, session.Open{Device: "leo"})
				if err == nil {
					defer p.Close()
				}
				if (err == nil) != (scenario.want != "") || (err == nil && f.Port(scenario.want) == nil) {
					t.Errorf("open = %v with %q published, want the port %q (an error if empty)", err, f.Published(), scenario.want)
				}

				// Replug must use the USB IDs of the device that is plugged in, since the real implementation
				// checks them.
				if ids := map[string]string{loader.Path: "2341:0036", board.Path: "2341:8036"}[scenario.want]; ids != "" {
					if _, err := f.Publisher.Replug("leo"); err != nil || replugged != ids {
						t.Errorf("replugged %q, want %q: %v", replugged, ids, err)
					}
				}
			})
		})
	}
}
