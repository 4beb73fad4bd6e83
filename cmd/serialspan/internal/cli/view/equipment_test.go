package view_test

import (
	"cmp"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/view"
)

// TestEquipmentInManual checks that the manual's tables have the first answers, with the same options and words.
// The README says what an outage does only for an answer that has no caution.
func TestEquipmentInManual(t *testing.T) {
	table := regexp.MustCompile(`(?m)^\| what is connected .*\n.*\n((?:\|.*\n)+)`)
	remark := regexp.MustCompile(` \(\[.*?\]\(.*?\)\)`) // a link in parentheses

	for page, rows := range map[string]int{"README.md": 4, "docs/getting-started.md": 6} {
		want := ""
		for _, e := range view.EquipmentChoices()[:rows] {
			text := strings.TrimSpace(e.Outage + " " + e.Caution)
			if page == "README.md" {
				text = cmp.Or(e.Caution, e.Outage)
			}
			if e.Danger != "" {
				text += " **" + e.Danger + "**"
			}
			want += "| " + e.Purpose + " | `" + e.Option + "` | " + text + " |\n"
		}

		text, err := os.ReadFile("../../../../../" + page)
		if err != nil {
			t.Fatal(err)
		}
		found := table.FindStringSubmatch(remark.ReplaceAllString(string(text), ""))
		if found == nil || found[1] != want {
			t.Errorf("%s has the table %q, want these rows:\n%s", page, found, want)
		}
	}
}
