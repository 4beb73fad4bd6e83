package homeassistant_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
)

// Whatever the cause, a failed open has the status "in use", because Home Assistant's DSMR integration tries again
// only after that one. The text has the cause, and the next open on the same connection succeeds once it is cured.
func TestFailedOpenCanBeRetried(t *testing.T) {
	const failedOpen = "\x08\x00\x10\x00\x18\x05"
	setAccess := func(access profile.Access) func(*fixture) {
		return func(h *fixture) {
			rule := profile.Rule{Match: profile.Match{Path: bridgetest.Zwave.Path}, Name: "garage-zwave", Access: access}
			h.Update(profile.Policy{Rules: []profile.Rule{rule}})
		}
	}

	for name, test := range map[string]struct {
		cause, cure func(*fixture)
		wantText    string
	}{
		"the owner is unreachable": {
			cause:    func(h *fixture) { h.Set(func() { h.Down = true }) },
			cure:     func(h *fixture) { h.Set(func() { h.Down = false }) },
			wantText: "the path is cut",
		},
		"the device is unplugged": {
			cause:    func(h *fixture) { h.Unplug() },
			cure:     func(h *fixture) { h.Plug(bridgetest.Zwave) },
			wantText: "unplugged",
		},
		"access is refused": {cause: setAccess(profile.AccessOnly), cure: setAccess(profile.AccessAll), wantText: "allow"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := newFixture(t, publish.Config{}, "serial")
				defer h.Close()
				dsmr := h.connect("Home Assistant 2026.12.4")

				test.cause(h)
				time.Sleep(time.Minute)
				dsmr.send(144, nil)
				if have := string(dsmr.receive(147)); !strings.HasPrefix(have, failedOpen) || !strings.Contains(have, test.wantText) {
					t.Errorf("response to the open = %q, want %q and the text %q", have, failedOpen, test.wantText)
				}

				test.cure(h)
				time.Sleep(time.Minute)
				dsmr.send(144, nil)
				if have := string(dsmr.receive(147)); have != opened {
					t.Errorf("response to the open after the cure = %q, want %q", have, opened)
				}
			})
		})
	}
}
