package naming

import (
	"fmt"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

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
