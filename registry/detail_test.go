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
