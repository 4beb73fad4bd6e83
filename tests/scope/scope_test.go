package scope_test

import (
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/tests/scope"
)

// TestSelection uses the real go test. The second row also fails if Go has cached the result of the first.
func TestSelection(t *testing.T) {
	for _, row := range []struct{ all, flags, want string }{
		{"", "", "TestDemo"},
		{"1", "", "TestDemo TestNew TestNew/expensive"},
		{"1", "-short", "TestDemo TestNew"},
		{"", "-run=TestNew", "TestNew"},
	} {
		t.Setenv(scope.AllVariable, row.all)
		out, err := exec.Command("go", strings.Fields("test -vet=off -v ./testdata/sample "+row.flags)...).CombinedOutput()
		var passed []string
		for _, match := range regexp.MustCompile(`--- PASS: (\S+)`).FindAllStringSubmatch(string(out), -1) {
			passed = append(passed, match[1])
		}
		if err != nil || strings.Join(passed, " ") != row.want {
			t.Errorf("%+v: %v\n%s", row, err, out)
		}
	}
}
