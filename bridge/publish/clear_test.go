package publish_test

import (
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
)

func (s *site) clear(key, wantOld string) {
	s.T.Helper()
	port, err := s.Publisher.PublishWithout(s.T.Context(), "lock", profile.Choice{}, key)
	if err != nil || port.Changes.ClearedValue != wantOld {
		s.T.Fatalf("clearing %s removed %q with the error %v, want %q", key, port.Changes.ClearedValue, err, wantOld)
	}
}

func TestEveryOptionCanBeCleared(t *testing.T) {
	all := profile.Choice{Name: "lock", Kind: "meter", Line: line.Default(), Options: allOptions}
	for _, cleared := range all.Over(profile.Rule{}).Settings() {
		rest, ok := all.Without(cleared.Key)
		for _, s := range rest.Over(profile.Rule{}).Settings() {
			if want := s.Key == cleared.Key && s.Key != "name"; (s.Value == "") != want || ok == (cleared.Key == "name") {
				t.Errorf("Without(%s) = %v, and leaves %s = %q", cleared.Key, ok, s.Key, s.Value)
			}
		}
	}
}

func TestClearingNamesTheSetting(t *testing.T) {
	atSite(t, "each limit", []profile.Rule{lockAtPort}, func(s *site) {
		s.put(0, oldAdapter)
		s.publish("lock", "", staleAfter(time.Second))
		s.publish("lock", "", commandsStaleAfter(2*time.Second))
		s.clear("max_stale_to_device", "2s")
		s.wantLimits("1s/", "")
		s.clear("max_stale", "1s")
		s.wantLimits("off/", "")
	})

	atSite(t, "the rule applies again", []profile.Rule{{Match: lockAtPort.Match, Name: "lock", MaxStale: time.Minute}}, func(s *site) {
		s.put(0, oldAdapter)
		s.publish("lock", "", staleAfter(time.Second))
		s.clear("max_stale", "1s")
		s.wantLimits("1m0s/", "")
	})

	atSite(t, "the next adapter does not inherit it", nil, func(s *site) {
		s.put(0, oldAdapter)
		s.publish(ttyAt(0), "lock", staleAfter(time.Second))
		s.put(0, "")
		s.clear("max_stale", "1s")
		s.put(1, newAdapter)
		s.publish(ttyAt(1), "lock", profile.Choice{})
		s.wantLimits("off/", "")
	})

	atSite(t, "another loss stays reported", []profile.Rule{{Match: profile.Match{Port: "1-0"}, MaxStaleToDevice: time.Second}}, func(s *site) {
		s.put(0, oldAdapter)
		s.publish(ttyAt(0), "lock", profile.Choice{})
		s.put(1, oldAdapter)
		s.clear("hold", "")
		s.wantLimits("off/", lostCommandLimit)
	})
}
