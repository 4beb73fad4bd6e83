package webui

import (
	"regexp"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/nodejs"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestPageOfDemo follows the demo's printed instructions in a real browser. `go test -artifacts` keeps the screenshots.
func TestPageOfDemo(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	lab.NeedTools(t, "node", "npm", "chromium")
	modules, host := nodejs.Modules(t), lab.NewNetwork(t, "laptop").Host("laptop")

	demo := lab.Run(t, host, lab.Program(t), "demo")
	wait.Until(t, "the demo's instructions", func() bool { return strings.Contains(demo.Output(), "Press Ctrl-C") })
	link := regexp.MustCompile(`sign-in link +(\S+)\s+admin token +(\S+)`).FindStringSubmatch(demo.Output())
	if link == nil {
		t.Fatal("the demo printed no sign-in link")
	}

	if out, err := nodejs.Command(t.Context(), t, host, modules, "page_demo.cjs", link[1], t.ArtifactDir(), link[2]).CombinedOutput(); err != nil {
		t.Errorf("use the demo's console: %v\n%s", err, out)
	}
}
