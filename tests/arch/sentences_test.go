package arch

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/gosource"
)

// sentenceDecoders lists the functions that may split a sentence into cause and advice, with the source of the text.
var sentenceDecoders = []exception{
	{"cmd/serialspan/internal/agent/consumer/consumer.go", []string{"assistProblems"}, "the owner sends Accept.NoZigbee"},
	{"cmd/serialspan/internal/control/reported_problems.go", []string{"add"}, "a program reports its incidents"},
	{"cmd/serialspan/internal/web/live.go", []string{"withoutAdvice"}, "events come from disk and from other members"},
	{"registry/detail.go", []string{"Split"}, "the owner sends a device's detail and the reason for a close"},
}

// A sentence is made once, for a person. Code may read it back only if it comes from another process or from disk.
// The source is parsed without type checking, so that all modules and systems are covered.
func TestArchSentences(t *testing.T) {
	var findings []finding
	for _, file := range productFiles(t) {
		findings = append(findings, sentenceSplits(t, file)...)
	}
	report(t, unexcused(findings, sentenceDecoders))
}

// sentenceSplits finds the uses of problem.New and Newf. Each finding is named after the enclosing function.
func sentenceSplits(t *testing.T, source sourceFile) (found []finding) {
	t.Helper()
	positions := token.NewFileSet()
	file, err := parser.ParseFile(positions, source.path, source.text, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}

	name := "problem"
	for _, imported := range file.Imports {
		if imported.Name != nil && imported.Path.Value == strconv.Quote(gosource.Module+"/mesh/problem") {
			name = imported.Name.Name
		}
	}
	splitters := []string{name + ".New", name + ".Newf"}

	for _, decl := range file.Decls {
		within := "package"
		if function, ok := decl.(*ast.FuncDecl); ok {
			within = function.Name.Name
		}
		for n := range ast.Preorder(decl) {
			if use, ok := n.(*ast.SelectorExpr); ok && slices.Contains(splitters, types.ExprString(use)) {
				text := types.ExprString(use) + " searches a sentence for its advice: write a Problem literal, or use problem.FromError"
				found = append(found, finding{source.path, positions.Position(use.Pos()).Line, within, text})
			}
		}
	}
	return found
}

func TestArchSentencesDetectsViolations(t *testing.T) {
	const body = `
var split = problem.New

func formats() { problem.Newf("", "", "%d; retry", 1) }
func parses()  { problem.Newf("", "a", "b; c") }
func advises() { problem.FromError("", "", errors.New("a")) }
`
	path := strconv.Quote(gosource.Module + "/mesh/problem")
	for _, source := range []string{
		"package fixture\nimport " + path + body,
		"package fixture\nimport alias " + path + strings.ReplaceAll(body, "problem.", "alias."),
	} {
		wantFindings(t, sentenceSplits(t, sourceFile{"fixture.go", source}), "package", "formats", "parses")
	}
}
