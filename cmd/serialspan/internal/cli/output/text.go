package output

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode"
	"unicode/utf16"

	"github.com/serialspan/serialspan/registry/naming"
)

// ErrorLines returns the lines of an error: one for each error that errors.Join has combined. Any other newline
// comes from a path or another value, and is escaped instead of starting a line.
func ErrorLines(err error) []string {
	text := err.Error()
	if joined, ok := err.(interface{ Unwrap() []error }); ok && errors.Join(joined.Unwrap()...).Error() == text {
		var lines []string
		for _, one := range joined.Unwrap() {
			lines = append(lines, ErrorLines(one)...)
		}
		return lines
	}
	if inner := errors.Unwrap(err); inner != nil {
		if before, after, ok := strings.Cut(text, inner.Error()); ok {
			lines := ErrorLines(inner)
			lines[0] = naming.Printable(before) + lines[0]
			lines[len(lines)-1] += naming.Printable(after)
			return lines
		}
	}
	return []string{naming.Printable(text)}
}

// Escaping returns a writer for whole lines of JSON or of the log. Their encoders do not escape some characters
// that control a terminal, such as U+009B and U+202E. The writer escapes them as \uXXXX, which a program decodes
// to the same text.
func Escaping(to io.Writer) io.Writer { return escaping{to} }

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
