package webui

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/lab"
)

// The web UI shows a number of bytes with the right unit, also where rounding reaches the next one.
func TestPageByteSizes(t *testing.T) {
	t.Parallel()
	lab.NeedTools(t, "node")
	script, err := os.ReadFile(filepath.Join(lab.Root(t), "cmd/serialspan/internal/web/page/page.js"))
	if err != nil {
		t.Fatalf("read the script: %v", err)
	}
	function := regexp.MustCompile(`(?ms)^function size\(.*?^}`).FindString(string(script))

	const (
		sizes = "[0, 999, 999.6, 9960, 12345, 999499, 999500, 999600, 999.6e6, 1234e9]"
		want  = "0 B, 999 B, 1.0 kB, 10 kB, 12.3 kB, 999 kB, 1.0 MB, 1.0 MB, 1.0 GB, 1234 GB"
	)
	out, err := exec.CommandContext(t.Context(), "node", "--print", function+";"+sizes+".map(size).join(', ')").CombinedOutput()
	if got := strings.TrimSpace(string(out)); err != nil || got != want {
		t.Errorf("sizes of %s: got %q (%v), want %q", sizes, got, err, want)
	}
}
