package tests

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/gosource"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/surface"
)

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
	server := surface.NewTree(lab.Root(t), gosource.Packages(t)).Typed(t, "cmd/serialspan/internal/control")
	served, documented := routesIn(strings.Join(surface.ControlRoutes(server), "\n")), routesIn(string(page))

	for _, route := range surface.MissingFrom(documented, served) {
		t.Errorf("the reference lacks %s; add it to the package comment of bridge/client", route)
	}
	for _, route := range surface.MissingFrom(served, documented) {
		t.Errorf("the server lacks %s", route)
	}
}
