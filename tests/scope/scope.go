// Package scope makes a plain go test run the same tests as make test. With SERIALSPAN_TEST_ALL=1, which
// the lanes and tests/with-tools set, it omits nothing.
package scope

import (
	"flag"
	"fmt"
	"os"
	"testing"
)

// AllVariable is the environment variable that enables all tests if it is 1.
const AllVariable = "SERIALSPAN_TEST_ALL"

// Patterns for Restrict.
const (
	// Plain matches the tests of ./tests and ./tests/arch that need only Go. make test runs them.
	Plain = "^Test(Arch.*|Scripts|Demo|DemoOnce|ProgramSize)$"
	// None is for a package that make test omits.
	None = "^$"
)

func isAll() bool { return os.Getenv(AllVariable) == "1" }

// IsShort reports whether a test should omit its expensive cases. Use it instead of testing.Short.
func IsShort() bool { return testing.Short() || !isAll() }

// Restrict runs only the tests that match pattern, unless all tests are enabled or -run selects some.
// Call it from TestMain, so that it also applies to tests that are added later.
func Restrict(pattern string) {
	flag.Parse()
	if isAll() || flag.Lookup("test.run").Value.String() != "" {
		return
	}
	fmt.Printf("skipping the tests that make test omits; to run them, use tests/with-tools or set %s=1\n", AllVariable)
	set("test.run", pattern)
	// Go's test cache does not track what TestMain reads, so it would reuse this result for a run of
	// all tests. Without the log file, it stores no result.
	set("test.testlogfile", "")
}

func set(name, value string) {
	if err := flag.Set(name, value); err != nil {
		panic(err)
	}
}
