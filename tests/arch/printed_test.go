package arch

import (
	"go/ast"
	"go/types"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/gosource"
)

// rawPrints lists the files that may print unescaped strings, with the reason.
var rawPrints = []exception{
	{"cmd/serialspan/internal/cli/output/page.go", []string{"print"}, "it wraps and colours what naming.Printable has returned"},
	{"cmd/serialspan/internal/cli/output/table.go", []string{"print"}, "it pads and colours what naming.Printable has returned"},
	{"cmd/serialspan/help.go", []string{"print"}, "our own texts"},
	{"cmd/serialspan/internal/cli/demo/prove.go", []string{"print"}, "our own texts"},
	{"cmd/serialspan/import.go", []string{"print"}, "YAML of several lines, whose values package ser2net has quoted"},
	{"cmd/serialspan/internal/cli/view/monitor.go", []string{"print"}, "times, and bytes that it has quoted"},
	{"cmd/serialspan/internal/cli/console/console.go", []string{"print"}, "a console gives the device the terminal"},
	{"cmd/serialspan/internal/cli/console/file.go", []string{"print"}, "notes with line ends for a raw terminal, around what naming.Printable has returned"},
	{"cmd/serialspan/internal/cli/console/keys.go", []string{"print"}, "our own texts"},
}

// Strings from users, devices or other hosts must not be interpreted by a terminal or a shell. They must be
// printed through naming.Printable, and quoted with naming.ShellWord in suggested commands.
func TestArchPrinted(t *testing.T) {
	t.Parallel()
	var findings []finding
	for _, p := range program(t) {
		findings = append(findings, unquotedWords(p)...)
		if isForPeople(p) {
			findings = append(findings, unescapedPrints(p)...)
		}
	}
	report(t, unexcused(findings, rawPrints))
}

// isForPeople reports whether a package prints human-readable output, meaning that it is package output or imports
// it.
func isForPeople(p *typed) bool {
	const output = "cmd/serialspan/internal/cli/output"
	return p.Name() == output || slices.Contains(p.Imports, gosource.Module+"/"+output)
}

var (
	formatVerb = regexp.MustCompile(`%[-+# \d.*\[\]]*[a-zA-Z%]`)
	// commandBegun matches a string that ends with an unfinished command line.
	commandBegun = regexp.MustCompile("(^|: |  |[\"`]|run |type )(sudo )?(serialspan [a-z]+|rm|mv|cp|usermod)( (--?[\\w-]+|%[sv]|[A-Z]+))* $")
)

// isTextFrom reports whether e can hold arbitrary text: a non-constant string, byte slice or error that is not the
// result of one of the given functions.
func (p *typed) isTextFrom(e ast.Expr, functions ...string) bool {
	value := p.Info.Types[e]
	if sum, ok := e.(*ast.BinaryExpr); ok && value.Value == nil {
		return p.isTextFrom(sum.X, functions...) || p.isTextFrom(sum.Y, functions...)
	}
	if call, ok := e.(*ast.CallExpr); ok && slices.Contains(functions, types.ExprString(call.Fun)) {
		return false
	}
	return value.Value == nil && slices.Contains([]string{"string", "[]byte", "interface{Error() string}"}, value.Type.Underlying().String())
}

// eachVerb calls visit for each verb of a printf-style call, with the preceding text and the verb's argument.
func (p *typed) eachVerb(call *ast.CallExpr, visit func(before, verb string, argument ast.Expr)) (hasFormat bool) {
	signature, ok := p.Info.TypeOf(call.Fun).(*types.Signature)
	if !ok || !signature.Variadic() || signature.Params().Len() < 2 || call.Ellipsis.IsValid() {
		return false
	}
	at := signature.Params().Len() - 2
	if signature.Params().At(at).Name() != "format" {
		return false
	}

	format, rest := p.Text(call.Args[at]), call.Args[at+1:]
	for _, span := range formatVerb.FindAllStringIndex(format, -1) {
		verb := format[span[0]:span[1]]
		if verb == "%%" || strings.Contains(verb, "[") {
			continue
		}
		if rest = rest[min(len(rest), strings.Count(verb, "*")):]; len(rest) > 0 {
			visit(format[:span[0]], verb, rest[0])
			rest = rest[1:]
		}
	}
	return true
}

// unquotedWords finds strings that are inserted into a command line without naming.ShellWord.
func unquotedWords(p *typed) (found []finding) {
	check := func(before string, word ast.Expr) {
		if commandBegun.MatchString(before) && p.isTextFrom(word, "naming.ShellWord", "versionText", "optionUsage") {
			found = append(found, p.find(word, "word", "%s is a word of a command that people copy: write naming.ShellWord(%[1]s), with %%s", types.ExprString(word)))
		}
	}

	p.Each(func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.CallExpr:
			p.eachVerb(n, func(before, _ string, argument ast.Expr) { check(before, argument) })
		case *ast.BinaryExpr:
			before := n.X
			if sum, ok := before.(*ast.BinaryExpr); ok && p.Text(sum) == "" {
				before = sum.Y
			}
			check(p.Text(before), n.Y)
		}
		return true
	})
	return found
}

// unescapedPrints finds strings that are passed to the fmt.Fprint functions without naming.Printable.
func unescapedPrints(p *typed) (found []finding) {
	check := func(e ast.Expr) {
		if p.isTextFrom(e, "naming.Printable", "naming.ShellWord", "output.Size", "output.Since", "versionText", "s.flags", "secret.Fingerprint", "secret.Text") {
			found = append(found, p.find(e, "print", "%s is printed as it is: write naming.Printable(%[1]s), or use a method of output.Page", types.ExprString(e)))
		}
	}

	p.Each(func(n ast.Node) bool {
		name, args := gosource.CallOf(n)
		if !strings.HasPrefix(name, "fmt.Fprint") || strings.HasPrefix(types.ExprString(args[0]), "output.Escaping(") {
			return true
		}
		if !p.eachVerb(n.(*ast.CallExpr), func(_, verb string, argument ast.Expr) {
			if !strings.ContainsAny(verb, "qx") {
				check(argument)
			}
		}) {
			for _, argument := range args[1:] {
				check(argument)
			}
		}
		return true
	})
	return found
}

func TestArchPrintedDetectsViolations(t *testing.T) {
	t.Parallel()
	p := fixture(t, `package fixture

import (
	"fmt"
	"io"

	"github.com/serialspan/serialspan/registry/naming"
)

func f(w io.Writer, path string, err error) string {
	fmt.Fprintf(w, "%d %q %s", 1, path, naming.ShellWord(path))
	fmt.Fprintf(w, "%q: %v", path, err)
	fmt.Fprintln(w, "at "+path)
	_ = fmt.Sprintf("%s is wrong; run: serialspan detach %q", path, path)
	_ = fmt.Sprintf("%s is wrong; run: serialspan detach %s", path, naming.ShellWord(path))
	return path + " is wrong; run: serialspan publish --name " + path
}
`)
	wantFindings(t, append(unescapedPrints(p), unquotedWords(p)...), "print", "print", "word", "word")
}
