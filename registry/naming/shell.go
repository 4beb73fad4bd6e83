package naming

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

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
