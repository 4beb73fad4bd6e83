package arch

import (
	"slices"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/tests/internal/manual"
)

// Each configuration block of the manual, inserted into the file that init or join writes, must give a valid
// configuration. Its page must tell the reader to check the result.
func TestArchManualConfigEdits(t *testing.T) {
	starters := map[string]configs.Starter{
		"init": {Name: "shed"},
		"join": {Name: "server", Join: []string{"shed.lan:51821"}},
	}

	for _, page := range manual.Pages(t) {
		blocks := slices.DeleteFunc(page.Blocks, func(b manual.Block) bool { return b.Label != "yaml config" })
		if len(blocks) > 0 && !strings.Contains(page.Prose, "serialspan config check") {
			t.Errorf("%s has a configuration block, but does not mention serialspan config check", page.Path)
		}

		for command, starter := range starters {
			checkConfigEdits(t, command, string(starter.File()), blocks)
		}
	}
}

// checkConfigEdits applies each block to the fresh file that command wrote. A block that needs lines which that
// file lacks is applied to the result of the previous block.
func checkConfigEdits(t *testing.T, command, fresh string, blocks []manual.Block) {
	t.Helper()
	previous := fresh
	for _, block := range blocks {
		edited, err := manual.EditConfig(fresh, block.Text)
		if err != nil {
			edited, err = manual.EditConfig(previous, block.Text)
		}
		if err == nil {
			err = manual.LoadConfig(t, edited)
		}
		if err != nil {
			t.Errorf("%s does not fit the file from %s (see docs/devices.md#edit-the-file): %v", block.Where, command, err)
			continue
		}

		previous = edited
	}
}
