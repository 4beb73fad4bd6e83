package tests

import (
	"go/ast"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/gosource"
	"github.com/serialspan/serialspan/tests/internal/lab"
)

// webRoutes returns the web UI's routes, excluding static files, and the fields of its repair and serial monitor
// messages. It returns nil for releases that predate those messages.
func (s *sourceTree) webRoutes(t *testing.T) (lines []string) {
	t.Helper()
	const web = "cmd/serialspan/internal/web"
	if _, ok := s.packages[gosource.Module+"/"+web]; !ok {
		return nil
	}

	p := s.typed(t, web)
	for name, message := range map[string]string{
		"repairTarget": "repair request", "repairResult": "repair answer", "tabRequest": "monitor request", "tabMessage": "monitor answer",
	} {
		if found := p.Types.Scope().Lookup(name); found != nil {
			lines = append(lines, fields("web "+message+" ", "json", found.Type())...)
		}
	}
	if len(lines) == 0 {
		return nil
	}

	p.Each(func(n ast.Node) bool {
		if name, args := gosource.CallOf(n); strings.HasSuffix(name, ".HandleFunc") && p.Text(args[0]) != "" {
			lines = append(lines, "web "+p.Text(args[0]))
		}
		return true
	})
	return lines
}

// TestArchRoutesAreDocumented compares the API reference with the routes that the control server registers.
func TestArchRoutesAreDocumented(t *testing.T) {
	t.Parallel()
	routesIn := func(text string) (all []string) {
		for _, m := range regexp.MustCompile(`(?m)^(?:route |\t)([A-Z]+) +(/[^\s?\[]+)`).FindAllStringSubmatch(text, -1) {
			all = append(all, m[1]+" "+m[2])
		}
		return slices.Compact(all)
	}

	page, err := os.ReadFile("../docs/reference/control-api.md")
	if err != nil {
		t.Fatal(err)
	}
	retired := []string{"POST /v1/console", "POST /v1/monitor", "GET /v1/console/{id}"} // these only respond that the client is too old
	server := newTree(lab.Root(t), gosource.Packages(t)).typed(t, "cmd/serialspan/internal/control")
	served, documented := routesIn(strings.Join(controlRoutes(server), "\n")), append(routesIn(string(page)), retired...)

	for _, route := range notIn(documented, served) {
		t.Errorf("the reference lacks %s; add it to the package comment of bridge/client", route)
	}
	for _, route := range notIn(served, documented) {
		t.Errorf("the server lacks %s", route)
	}
}
