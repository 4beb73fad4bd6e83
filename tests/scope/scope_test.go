package scope_test

import (
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/tests/scope"
)

// TestSelection runs go test on sample packages, and checks which tests ran. The second row for each package also
// fails if Go wrongly reuses the cached result of the first.
func TestSelection(t *testing.T) {
	for _, row := range []struct{ all, args, want string }{
		{"", "./testdata/sample", "TestDemo"},
		{"1", "./testdata/sample", "TestDemo TestNew TestNew/expensive"},
		{"1", "./testdata/sample -short", "TestDemo TestNew"},
		{"", "./testdata/sample -run=TestNew", "TestNew"},
		{"", "./testdata/sizes -short", "TestFleet TestFleet/small"},
		{"1", "./testdata/sizes -short", "TestFleet TestFleet/small TestFleetAtFullSize TestFleetAtFullSize/large TestBusy"},
		{"", "./testdata/sizes -run=" + scope.FullSize, "TestFleetAtFullSize TestFleetAtFullSize/large"},
	} {
		t.Setenv(scope.AllVariable, row.all)
		out, err := exec.Command("go", strings.Fields("test -vet=off -v "+row.args)...).CombinedOutput()

		var ran []string
		for _, match := range regexp.MustCompile(`--- (?:PASS|SKIP): (\S+)`).FindAllStringSubmatch(string(out), -1) {
			ran = append(ran, match[1])
		}
		if err != nil || strings.Join(ran, " ") != row.want {
			t.Errorf("%s=%s go test %s ran %q, error %v; want %q\n%s", scope.AllVariable, row.all, row.args, ran, err, row.want, out)
		}
	}
}
