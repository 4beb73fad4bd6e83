package tests

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/programtest"
)

// TestArchManualPrograms checks that the table in docs/reference/tested.md matches the expected outcomes of the
// program tests.
func TestArchManualPrograms(t *testing.T) {
	want := fmt.Sprintf("| program | the UART sees | %s | %s | %s |\n|---|---|---|---|---|\n", programtest.WayPTY, programtest.WayUSB, programtest.WayRun)
	for _, s := range programtest.Cases() {
		cells := []string{s.Title, s.Want}
		for _, w := range []programtest.Way{programtest.WayPTY, programtest.WayUSB, programtest.WayRun} {
			cell := "yes"
			if o, fails := s.Fails[w]; fails {
				cell = "no: " + o.Saw
			}
			cells = append(cells, cell)
		}
		want += "| " + strings.Join(cells, " | ") + " |\n"
	}

	page, err := os.ReadFile("../docs/reference/tested.md")
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(string(page), "\n\n"+want+"\n") {
		t.Errorf("docs/reference/tested.md does not have this table:\n%s", want)
	}
}
