package arch

import (
	"path"
	"regexp"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/manual"
)

// The manual has one rule for "hangup: never". Other places link to that rule, instead of listing programs.
func TestArchManualHangupRule(t *testing.T) {
	const most = 10
	mention := regexp.MustCompile(`hangup:?\s+never`)
	command := regexp.MustCompile("`(sudo )?serialspan [^`]*`")

	total, counts := 0, map[string]int{}
	for _, p := range manual.Pages(t) {
		n := len(mention.FindAllString(command.ReplaceAllString(p.Prose, ""), -1))
		if isForUsers := p.Path == "README.md" || path.Dir(p.Path) == "docs"; isForUsers && n > 0 {
			total += n
			counts[p.Path] = n
		}
	}
	t.Logf("mentions: %v", counts)
	if total > most {
		t.Errorf("the users' pages name hangup never %d times, want at most %d", total, most)
	}
}
