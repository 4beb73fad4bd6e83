package arch

import (
	"go/ast"
	"go/types"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// noLeakCheck lists the packages that start goroutines but have no leak check in TestMain, with the reason.
var noLeakCheck = []exception{
	{"mesh/meshtest", []string{"goleak"}, "the tests of mesh are its tests"},
	{"bridge/internal/bridgetest", []string{"goleak"}, "the tests of the bridge's packages are its tests"},
	{"bridge/use/internal/assist", []string{"goleak"}, "the tests of bridge/use are its tests"},
	{"bridge/use/internal/modbusclient", []string{"goleak"}, "the tests of bridge/use are its tests"},
	{"bridge/use/internal/nodeids", []string{"goleak"}, "the tests of bridge/use are its tests"},
	{"cmd/serialspan/internal/agent/reports", []string{"goleak"}, "the tests of the agent are its tests"},
	{"cmd/serialspan/internal/agent/owner/standby", []string{"goleak"}, "the tests of the agent are its tests"},
	{"cmd/internal/worker", []string{"goleak"}, "an example program that runs until it is killed; TestRecipes runs it"},
	{"tests/internal/vm/guest", []string{"goleak"}, "process 1 of a virtual machine, which never ends"},
	{"tests/internal/hostile", []string{"goleak"}, "a program that ends with the test that started it"},
	{"tests/internal/daemons", []string{"goleak"}, "the end-to-end tests that use it check for leaks"},
	{"tests/internal/restart", []string{"goleak"}, "the end-to-end tests that use it check for leaks"},
	{"tests/internal/zigbeetest", []string{"goleak"}, "the end-to-end tests that use it check for leaks"},
	{"tests/internal/zwavetest", []string{"goleak"}, "the end-to-end tests that use it check for leaks"},
}

// unfuzzed lists the packages that decode input but have no fuzz target, with the reason.
var unfuzzed = []exception{
	{"mesh/internal/underlay", []string{"fuzz"}, "control messages of our own kernel, parsed by x/sys"},
	{"mesh/internal/memwg", []string{"fuzz"}, "a length with a limit, in messages of simulations; package tunnel has checked theirs"},
	{"cmd/serialspan/internal/agent/cluster/registrysync", []string{"fuzz"}, "a length with a limit, before messages that the registry's targets decode"},
	{"bridge/client", []string{"fuzz"}, "encoding/json reads the local agent's answers"},
	{"cmd/serialspan", []string{"fuzz"}, "encoding/json reads the local agent's answers"},
	{"cmd/serialspan/internal/agent/cluster", []string{"fuzz"}, "encoding/json reads requests and answers of members, each with a limit"},
}

// testText returns the concatenated source of a package's internal and external test files.
func (p *typed) testText(t *testing.T) string {
	t.Helper()
	var text strings.Builder
	for _, name := range slices.Concat(p.TestGoFiles, p.XTestGoFiles) {
		source, err := os.ReadFile(filepath.Join(p.Dir, name))
		if err != nil {
			t.Fatal(err)
		}
		text.Write(source)
	}
	return text.String()
}

func TestArchLeaks(t *testing.T) {
	packages, err := typedPackages()
	if err != nil {
		t.Fatal(err)
	}
	var findings []finding
	for _, p := range packages {
		findings = append(findings, leaks(p, p.testText(t))...)
	}
	report(t, unexcused(findings, noLeakCheck))
}

// leaks reports the first place where a package starts a goroutine, unless its tests check for goroutine leaks.
func leaks(p *typed, tests string) []finding {
	if strings.Contains(tests, "goleak.VerifyTestMain(m)") {
		return nil
	}

	var found []finding
	p.Each(func(n ast.Node) bool {
		starts := false
		switch n := n.(type) {
		case *ast.GoStmt:
			starts = true
		case *ast.SelectorExpr:
			f, ok := p.Info.Uses[n.Sel].(*types.Func)
			starts = ok && slices.Contains([]string{"(*sync.WaitGroup).Go", "(*golang.org/x/sync/errgroup.Group).Go", "time.AfterFunc", "context.AfterFunc"}, f.FullName())
		}

		if starts && found == nil {
			f := p.find(n, "goleak", "the package starts goroutines; its tests have no TestMain with goleak.VerifyTestMain(m)")
			f.text, f.file, f.line = f.String(), p.Name(), 0
			found = []finding{f}
		}
		return found == nil
	})
	return found
}

func TestArchFuzz(t *testing.T) {
	var findings []finding
	for _, p := range program(t) {
		findings = append(findings, unfuzzedDecoder(p, p.testText(t))...)
	}
	report(t, unexcused(findings, unfuzzed))
}

var (
	fuzzTarget  = regexp.MustCompile(`(?m)^func Fuzz`)
	decoderName = regexp.MustCompile(`^(Parse|Decode|Unmarshal)`)
	decoderCall = regexp.MustCompile(`^encoding/json\.(Unmarshal|NewDecoder)$|^\(encoding/binary\.\w+\)\.Uint|^encoding/binary\.(Read|Decode|Uvarint|Varint)$|cbor/v2\.(DecMode\)\.|Unmarshal|NewDecoder)|yaml/v3\.(Unmarshal|NewDecoder)`)
)

// unfuzzedDecoder reports the first place where a package decodes input, unless it has a fuzz target. Decoding
// means calling a library's decoder, or exporting a Parse, Decode or Unmarshal function.
func unfuzzedDecoder(p *typed, tests string) []finding {
	if fuzzTarget.MatchString(tests) {
		return nil
	}

	var found []finding
	note := func(n ast.Node, name string) {
		if found == nil {
			f := p.find(n, "fuzz", "%s: the package decodes and has no fuzz target", name)
			f.text, f.file, f.line = f.String(), p.Name(), 0
			found = []finding{f}
		}
	}

	p.Each(func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.FuncDecl:
			if decoderName.MatchString(n.Name.Name) && n.Name.Name != "UnmarshalText" && n.Name.Name != "UnmarshalJSON" {
				note(n.Name, n.Name.Name)
			}
		case *ast.SelectorExpr:
			if f, ok := p.Info.Uses[n.Sel].(*types.Func); ok && decoderCall.MatchString(f.FullName()) {
				note(n, f.FullName())
			}
		}
		return found == nil
	})
	return found
}

func TestArchTestsDetectsViolations(t *testing.T) {
	const goes = `package fixture

import "sync"

func run() {
	var all sync.WaitGroup
	all.Go(func() {})
	go run()
}
`
	wantFindings(t, leaks(fixture(t, goes), "package fixture_test"), "goleak")
	wantFindings(t, leaks(fixture(t, goes), "func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }"))
	wantFindings(t, leaks(fixture(t, "package fixture"), ""))

	for _, source := range []string{
		"package fixture\n\nimport \"encoding/binary\"\n\nfunc f(b []byte) uint16 { return binary.BigEndian.Uint16(b) }",
		"package fixture\n\nimport \"encoding/json\"\n\nvar f = json.Unmarshal",
		"package fixture\n\nimport \"github.com/fxamacker/cbor/v2\"\n\nfunc f(m cbor.DecMode, b []byte) error { return m.Unmarshal(b, new(int)) }",
		"package fixture\n\nfunc ParseThing(text string) int { return len(text) }",
	} {
		wantFindings(t, unfuzzedDecoder(fixture(t, source), "package fixture"), "fuzz")
		wantFindings(t, unfuzzedDecoder(fixture(t, source), "func FuzzThing(f *testing.F) {"))
	}
}
