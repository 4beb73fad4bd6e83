package tests

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

// TestArchManualPrograms checks that the table in docs/programs.md matches the expected outcomes of the program
// tests.
func TestArchManualPrograms(t *testing.T) {
	want := fmt.Sprintf("| program | the UART sees | %s | %s | %s |\n|---|---|---|---|---|\n", wayPTY, wayUSB, wayRun)
	for _, s := range programCases() {
		cells := []string{s.title, s.want}
		for _, w := range []way{wayPTY, wayUSB, wayRun} {
			cell := "yes"
			if o, fails := s.fails[w]; fails {
				cell = "no: " + o.saw
			}
			cells = append(cells, cell)
		}
		want += "| " + strings.Join(cells, " | ") + " |\n"
	}

	page, err := os.ReadFile("../docs/programs.md")
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(string(page), "\n\n"+want+"\n") {
		t.Errorf("docs/programs.md does not have this table:\n%s", want)
	}
}
