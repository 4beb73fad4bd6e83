package registry_test

import (
	"testing"

	"github.com/serialspan/serialspan/registry"
)

// Earlier releases send and parse these strings, so they must not change.
func TestDetailPhrasesAreWireFormat(t *testing.T) {
	got := [...]string{registry.DetailUnplugged, registry.DetailShared, registry.DetailInUseBy, registry.DetailHeld}
	if want := [...]string{"unplugged", "shared by ", " is in use by ", ", its session is held"}; got != want {
		t.Errorf("detail phrases = %q, want %q", got, want)
	}
	for reason, want := range map[string]bool{
		"": true, "unplugged": true, "unplugged, its session is held": true,
		"being opened": false, "left alone: unplugged too often": false,
	} {
		if registry.IsUnplugged(reason) != want {
			t.Errorf("IsUnplugged(%q) = %v, want %v", reason, !want, want)
		}
	}
}

// A device whose owner cannot be reached has an empty Detail, which must not evict its pods.
func TestEmptyDetailDoesNotSayUnplugged(t *testing.T) {
	for text, want := range map[string]bool{"": false, "unplugged": true, "unplugged, its session is held": true} {
		if got := registry.Detail(text).SaysUnplugged(); got != want {
			t.Errorf("SaysUnplugged of %q is %v, want %v", text, got, want)
		}
		if !registry.IsUnplugged(text) {
			t.Errorf("IsUnplugged(%q) is false, want true", text)
		}
	}
}

func FuzzDetailSplit(f *testing.F) {
	f.Add(`open "/srv/a; b": denied; check it`)
	f.Add("open /srv/a; b/tty: denied")
	f.Add("denied; ")
	f.Fuzz(func(t *testing.T, text string) {
		got, next := registry.Detail(text).Split()
		if next != "" {
			got += "; " + next
		}
		if got != text {
			t.Errorf("the parts add up to %q, want %q", got, text)
		}
	})
}
