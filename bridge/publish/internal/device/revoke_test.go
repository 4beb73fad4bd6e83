package device_test

import (
	"slices"
	"testing"
	"testing/synctest"

	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

// TestRevoke: a changed rule ends the sessions that it no longer allows, and no others.
func TestRevoke(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		config := bridgetest.Refusing()
		f := bridgetest.NewFixture(t, config, bridgetest.Zwave)
		defer f.Close()
		synctest.Wait()
		for n, readOnly := range []bool{false, true} {
			p, err := f.TryOwner(identity.NodeID{byte(n + 1)}, session.Open{Device: "garage-zwave", ReadOnly: readOnly})
			if err != nil {
				t.Fatal(err)
			}
			defer p.Close()
		}

		for _, step := range []struct {
			what        string
			allow, read []identity.NodeID
			state       registry.State
			detail      string
		}{
			{"both stay allowed", []identity.NodeID{{1}}, []identity.NodeID{{2}}, registry.StateInUse, "monitored by 1"},
			{"the writer may only read", []identity.NodeID{{3}}, []identity.NodeID{{1}, {2}}, registry.StateAvailable, "monitored by 1"},
			{"the reader is taken out", []identity.NodeID{{3}}, nil, registry.StateAvailable, ""},
		} {
			rules := slices.Clone(config.Policy.Rules)
			rules[0].Allow, rules[0].AllowRead = step.allow, step.read
			f.Update(profile.Policy{Rules: rules})
			synctest.Wait()
			if d := f.Device("garage-zwave"); d.State != step.state || d.Detail != step.detail {
				t.Errorf("%s: the device is %v, %q, want %v, %q", step.what, d.State, d.Detail, step.state, step.detail)
			}
		}
	})
}
