package view_test

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/view"
)

// TestEquipmentInManual checks that the manual's table has the first answers, with the same options and words.
func TestEquipmentInManual(t *testing.T) {
	const page, rows = "docs/getting-started.md", 6
	table := regexp.MustCompile(`(?m)^\| what is connected .*\n.*\n((?:\|.*\n)+)`)
	remark := regexp.MustCompile(` \(\[.*?\]\(.*?\)\)`) // a link in parentheses

	want := ""
	generic := slices.DeleteFunc(view.EquipmentChoices(), func(e view.Equipment) bool { return e.UsualLine != "" })
	for _, e := range generic[:rows] {
		text := strings.TrimSpace(e.Outage + " " + e.Caution)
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
