package tests

import (
	"regexp"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/internal/manual"
	"github.com/serialspan/serialspan/tests/internal/recipe"
)

// TestArchRecipesHold checks that recipes for delay-tolerant programs set a hold time of at least a minute.
// ser2net survives a 30 s outage, so they should too.
func TestArchRecipesHold(t *testing.T) {
	t.Parallel()
	sections := manual.RecipeSections(t)
	for _, title := range []string{"Read a meter from Python", "A meter for two programs", "Flashing an ESP32", "A console with last night's log"} {
		var hold time.Duration
		if m := regexp.MustCompile(`\$ sudo serialspan publish .* --hold (\S+)`).FindStringSubmatch(sections[title]); m != nil {
			hold, _ = time.ParseDuration(m[1])
		}
		if hold < time.Minute {
			t.Errorf("hold time in %q = %v, want at least 1m", title, hold)
		}
	}
}

// TestArchRecipeOutputMismatch checks that Step.Compare rejects output that differs from the page.
func TestArchRecipeOutputMismatch(t *testing.T) {
	t.Parallel()
	s := recipe.Step{Output: "Jan  1 03:00:00  shed  gone\n   for 15 s\n…\nback\n"}
	for printed, isSame := range map[string]bool{
		"Dec 26 23:10:11 shed gone for 2.5 s\nmore\nback\n": true,
		"Dec 26 23:10:11 desk gone for 2.5 s\nback\n":       false,
		"Dec 26 23:10:11 shed gone for 2.5 s\nback again\n": false,
		"": false,
	} {
		if err := s.Compare(printed); (err == nil) != isSame {
			t.Errorf("compare(%q) = %v, want match = %t", printed, err, isSame)
		}
	}
}
