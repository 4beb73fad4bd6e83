// Package naming checks the names of devices and nodes, and expands the name templates of rules.
// It also quotes arbitrary text for use in messages and shell commands.
// This package is part of the agent, and is not designed for use in other programs.
package naming

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/serialspan/serialspan/mesh/problem"
)

// MaxLen is the length of the longest name, in bytes.
const MaxLen = 63

// Valid reports whether Check accepts s.
func Valid(s string) bool { return Check(s) == nil }

// Check returns an error if s is not a valid name for a device or node. A name has 1 to
// MaxLen ASCII letters, digits, '.', '_' and '-', and begins with a letter or digit. So it
// can be used without quotes in shells, URLs, file names and name@node.
func Check(s string) error {
	if len(s) == 0 || len(s) > MaxLen {
		return problem.Advise(fmt.Errorf("the name is %d bytes long", len(s)), fmt.Sprintf("use 1 to %d characters", MaxLen))
	}
	for i, c := range s {
		switch {
		case 'a' <= c && c <= 'z', 'A' <= c && c <= 'Z', '0' <= c && c <= '9':
		case i > 0 && (c == '-' || c == '_' || c == '.'):
		default:
			return problem.Advise(fmt.Errorf("%q is not allowed at position %d", c, i+1),
				"use ASCII letters, digits, '-', '_' and '.', starting with a letter or digit")
		}
	}
	return nil
}

// ErrTemplate is wrapped by the errors of Expand.
var ErrTemplate = errors.New("not a name template")

// Expand expands the template of a device name. {{.Node}} becomes the node's name, and
// {{.Kind}} the device's kind; spaces inside the braces don't matter. All other text stays
// as it is, so the result can be an invalid name.
//
// Package text/template is not used, because it would make the binary larger by 3 MB: the
// linker then keeps all exported methods of all libraries.
func Expand(template, node, kind string) (string, error) {
	var out strings.Builder
	rest := template
	for {
		before, after, found := strings.Cut(rest, "{{")
		out.WriteString(before)
		if !found {
			break
		}

		field, tail, closed := strings.Cut(after, "}}")
		if !closed {
			return "", fmt.Errorf("expand name %q: %w: \"{{\" without \"}}\"", template, ErrTemplate)
		}
		switch strings.TrimSpace(field) {
		case ".Node":
			out.WriteString(node)
		case ".Kind":
			out.WriteString(kind)
		default:
			return "", fmt.Errorf("expand name %q: %w: {{%s}} is neither {{.Node}} nor {{.Kind}}", template, ErrTemplate, field)
		}
		rest = tail
	}

	if out.Len() == 0 {
		return "", fmt.Errorf("expand name %q: %w: the result is empty", template, ErrTemplate)
	}
	return out.String(), nil
}

// Printable returns text as one line that a terminal or a browser only shows. It writes control
// characters, line ends, marks that change the direction of text, and invalid UTF-8 as escapes of Go,
// such as \n, \x1b and \u202e.
func Printable(text string) string {
	var b strings.Builder
	for len(text) > 0 {
		r, size := utf8.DecodeRuneInString(text)
		if unicode.IsGraphic(r) && (r != utf8.RuneError || size > 1) {
			b.WriteRune(r)
		} else {
			b.WriteString(strings.Trim(strconv.Quote(text[:size]), `"`))
		}
		text = text[size:]
	}
	return b.String()
}

// ShellWord returns text as one word of a shell command that people copy. A valid name and a usual
// path stay as they are. Other text is in single quotes. Text with a character that a terminal
// would not show as it is, such as a newline, is in $'…' (POSIX.1-2024, 2.2.4), with octal escapes.
func ShellWord(text string) string {
	const plain = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_@%+=:,./-"
	if text != "" && text[0] != '=' && strings.Trim(text, plain) == "" { // zsh expands =NAME
		return text
	}
	hidden := func(r rune) bool { return r == utf8.RuneError || !unicode.IsPrint(r) }
	if !strings.ContainsFunc(text, hidden) {
		return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
	}
	// No quote stays inside, so that a shell without $'…' still reads one word and runs nothing.
	word := []byte("$'")
	for _, b := range []byte(text) {
		if strings.IndexByte(plain, b) >= 0 {
			word = append(word, b)
		} else {
			word = fmt.Appendf(word, `\%03o`, b)
		}
	}
	return string(word) + "'"
}

// Distance returns the Levenshtein distance of a and b, in bytes.
func Distance(a, b string) int {
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		diagonal := row[0]
		row[0] = i + 1
		for j := range len(b) {
			cost := 1
			if a[i] == b[j] {
				cost = 0
			}
			diagonal, row[j+1] = row[j+1], min(diagonal+cost, row[j]+1, row[j+1]+1)
		}
	}
	return row[len(b)]
}
