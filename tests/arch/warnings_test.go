package arch

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// warningsFile records, for each logged warning and error, whether status also reports the condition.
const warningsFile = "testdata/warnings.txt"

// Every logged warning must be listed in warningsFile. This makes the author of a new warning decide whether
// status should report it too. The source is parsed without type checking, so that all modules are covered.
func TestArchWarnings(t *testing.T) {
	logged := map[string]bool{}
	for _, tree := range []string{"bridge", "cmd", "configs", "mesh", "registry"} {
		err := filepath.WalkDir(filepath.Join("../..", tree), func(path string, _ fs.DirEntry, err error) error {
			isTest := strings.HasSuffix(path, "_test.go") || strings.HasSuffix(filepath.Dir(path), "test")
			if err != nil || !strings.HasSuffix(path, ".go") || isTest {
				return err
			}

			file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
			if err != nil {
				return err
			}
			for _, event := range warningsOf(file) {
				logged[strings.TrimPrefix(filepath.Dir(path), "../../")+": "+event] = true
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}

	text, err := os.ReadFile(warningsFile)
	if err != nil {
		t.Fatal(err)
	}
	for _, wrong := range compareWarnings(logged, string(text)) {
		t.Errorf("%s is out of date: %s", warningsFile, wrong)
	}
}

// warningsOf returns the messages that a file logs as warnings or errors. If a function chooses the level at run
// time, its name is returned instead.
func warningsOf(file *ast.File) (events []string) {
	function := ""
	ast.Inspect(file, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.FuncDecl:
			function = n.Name.Name
		case *ast.SelectorExpr:
			if name := types.ExprString(n); name == "slog.LevelWarn" || name == "slog.LevelError" {
				events = append(events, "("+function+")")
			}
		case *ast.CallExpr:
			method, ok := n.Fun.(*ast.SelectorExpr)
			if !ok || types.ExprString(method.X) == "http" {
				break
			}
			at, isLog := map[string]int{"Warn": 0, "Error": 0, "WarnContext": 1, "ErrorContext": 1}[method.Sel.Name]
			if isLog && len(n.Args) > at {
				events = append(events, eventText(n.Args[at], function))
			}
		}
		return true
	})
	return events
}

// eventText returns the constant prefix of a log message, or the function's name if there is none.
func eventText(e ast.Expr, function string) string {
	for sum, ok := e.(*ast.BinaryExpr); ok; sum, ok = e.(*ast.BinaryExpr) {
		e = sum.X
	}
	if literal, ok := e.(*ast.BasicLit); ok {
		text, _ := strconv.Unquote(literal.Value)
		return strings.TrimRight(text, " :")
	}
	return "(" + function + ")"
}

// compareWarnings returns the differences between the logged events and the list.
func compareWarnings(logged map[string]bool, list string) (wrong []string) {
	verdicts, event := map[string]string{}, ""
	for line := range strings.SplitSeq(list, "\n") {
		if verdict, isVerdict := strings.CutPrefix(line, "\t"); isVerdict {
			verdicts[event] += verdict
		} else if line != "" && !strings.HasPrefix(line, "#") {
			event, verdicts[line] = line, ""
		}
	}

	for _, event := range slices.Sorted(maps.Keys(logged)) {
		if v := verdicts[event]; !strings.HasPrefix(v, "problem in status: ") && !strings.HasPrefix(v, "not in status: ") {
			wrong = append(wrong, "add this line, and below it a tab and \"problem in status: WHICH\" or \"not in status: WHY\"\n"+event)
		}
	}
	for _, event := range slices.Sorted(maps.Keys(verdicts)) {
		if !logged[event] {
			wrong = append(wrong, "nothing logs this any more; remove it\n"+event)
		}
	}
	return wrong
}

func TestArchWarningsDetectsViolations(t *testing.T) {
	file, err := parser.ParseFile(token.NewFileSet(), "", `package fixture

func run() {
	log.Info("fine", "err", err.Error())
	http.Error(w, "no log", 500)
	log.Warn("listed")
	log.ErrorContext(ctx, "new: "+name)
	log.Warn("undecided")
	log.Log(ctx, slog.LevelWarn, text)
}`, 0)
	if err != nil {
		t.Fatal(err)
	}

	logged := map[string]bool{}
	for _, event := range warningsOf(file) {
		logged[event] = true
	}

	var events []string
	for _, wrong := range compareWarnings(logged, "# comment\nlisted\n\tnot in status: why\nundecided\n\tmaybe\ngone\n\tnot in status: why\n") {
		_, event, _ := strings.Cut(wrong, "\n")
		events = append(events, event)
	}
	if want := []string{"(run)", "new", "undecided", "gone"}; !slices.Equal(events, want) {
		t.Errorf("found %q, want %q", events, want)
	}
}
