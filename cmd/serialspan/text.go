package main

import (
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf16"

	"github.com/serialspan/serialspan/registry/naming"
)

// Texts of users, sticks and other machines must not control the terminal, add lines, or change a
// command that somebody copies. So a value is printed by a page, by printable, by naming.ShellWord
// or with %q. TestArchPrinted checks that.

// printable returns a text as one line that the terminal only shows.
func printable(s string) string { return naming.Printable(s) }

// yamlWord returns a name or NAME@NODE as it is, and any other text in YAML's quotes.
func yamlWord(text string) string {
	if naming.Valid(strings.Replace(text, "@", "-", 1)) && !strings.HasPrefix(text, "@") {
		return text
	}
	return strconv.Quote(text)
}

// errorLines returns the lines of an error: one for each error that errors.Join has put together.
// Any other line end comes from a path or another value, and stays inside its line.
func errorLines(err error) []string {
	text := err.Error()
	if joined, ok := err.(interface{ Unwrap() []error }); ok && errors.Join(joined.Unwrap()...).Error() == text {
		var lines []string
		for _, one := range joined.Unwrap() {
			lines = append(lines, errorLines(one)...)
		}
		return lines
	}
	if inner := errors.Unwrap(err); inner != nil {
		if before, after, ok := strings.Cut(text, inner.Error()); ok {
			lines := errorLines(inner)
			lines[0] = printable(before) + lines[0]
			lines[len(lines)-1] += printable(after)
			return lines
		}
	}
	return []string{printable(text)}
}

// escaping passes on whole lines of JSON or of the log. Their encoders leave some characters as they
// are that a terminal obeys, such as U+009B and U+202E. escaping writes them as \uXXXX, which is the same
// text for a program.
type escaping struct{ to io.Writer }

func (e escaping) Write(p []byte) (int, error) {
	var b strings.Builder
	for _, r := range string(p) {
		if r == '\n' || unicode.IsGraphic(r) {
			b.WriteRune(r)
			continue
		}
		for _, unit := range utf16.AppendRune(nil, r) {
			fmt.Fprintf(&b, `\u%04x`, unit)
		}
	}
	if _, err := io.WriteString(e.to, b.String()); err != nil {
		return 0, err
	}
	return len(p), nil
}
