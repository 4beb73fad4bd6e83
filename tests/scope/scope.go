// Package scope makes a plain go test run the same tests as make test. With SERIALSPAN_TEST_ALL=1, which
// the lanes and tests/with-tools set, it omits nothing.
package scope

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"
)

// AllVariable is the environment variable that enables all tests if it is 1.
const AllVariable = "SERIALSPAN_TEST_ALL"

// Patterns for Restrict.
const (
	// Plain matches the tests of ./tests and ./tests/arch that need only Go. make test runs them.
	Plain = "^Test(Arch.*|Scripts|Demo|DemoOnce)$"
	// None is for a package that make test omits.
	None = "^$"
)

// FullSize is the name suffix for tests that simulate a large cluster or a long period. make test omits such
// tests, and make test-change runs them. It also works as a pattern for -run and -skip.
const FullSize = "AtFullSize"

func isAll() bool { return os.Getenv(AllVariable) == "1" }

// IsShort reports whether a test should omit its expensive cases. Use it instead of testing.Short.
func IsShort() bool { return !isAll() || testing.Short() }

// IsPlain reports whether this run is limited to the tests that match Plain, and has no benchmarks.
func IsPlain() bool {
	run := flag.Lookup("test.run")
	return run != nil && run.Value.String() == Plain && !isSet("test.bench")
}

// IsFullSize reports whether tb is a full-size test, or a subtest of one. It lets a full-size test and its small
// version share a function.
func IsFullSize(tb testing.TB) bool { return strings.Contains(tb.Name(), FullSize) }

// HasCase divides the cases of a table between a test and its full-size version, so that each case runs once.
// It reports whether tb runs the case. isQuick selects the cases for make test.
func HasCase(tb testing.TB, isQuick bool) bool { return isQuick != IsFullSize(tb) }

// BaseName returns the name of tb without FullSize. A test that derives random values from its name uses it, so
// that a case keeps its values if it moves to the full-size test.
func BaseName(tb testing.TB) string { return strings.Replace(tb.Name(), FullSize, "", 1) }

// Restrict runs only the tests that match pattern, unless all tests are enabled or -run selects some.
// Call it from TestMain, so that it also applies to tests that are added later.
func Restrict(pattern string) {
	flag.Parse()
	if isAll() || isSet("test.run") {
		return
	}
	fmt.Printf("skipping the tests that make test omits; to run them, use tests/with-tools or set %s=1\n", AllVariable)
	set("test.run", pattern)
	// Go's test cache does not track what TestMain reads, so it would reuse this result for a run of
	// all tests. Without the log file, it stores no result.
	set("test.testlogfile", "")
}

// OmitFullSize omits the tests whose names end in FullSize, unless all tests are enabled, or -run or -skip
// selects some. They are not reported as skipped. Call it from TestMain.
//
// Go's test cache does not track what TestMain reads. It notices AllVariable only if a test reads it too, so
// one of the package's tests must call IsShort, or get a seed from tests/seeds.
func OmitFullSize() {
	flag.Parse()
	if isAll() || isSet("test.run") || isSet("test.skip") {
		return
	}
	set("test.skip", FullSize)
}

// Omit omits one test, unless all tests are enabled or -run selects some. It is for an expensive test in real time,
// which cannot be a full-size test. Call it from TestMain, after OmitFullSize, whose note on the test cache applies.
func Omit(name string) {
	flag.Parse()
	if isAll() || isSet("test.run") {
		return
	}

	pattern := "^" + name + "$"
	if isSet("test.skip") {
		pattern += "|" + flag.Lookup("test.skip").Value.String()
	}
	set("test.skip", pattern)
}

func isSet(name string) bool { return flag.Lookup(name).Value.String() != "" }

func set(name, value string) {
	if err := flag.Set(name, value); err != nil {
		panic(err)
	}
}
