package naming_test

import (
	"os/exec"
	"slices"
	"strings"
	"testing"
	"unicode"

	"github.com/serialspan/serialspan/registry/naming"
)

func TestShellWord(t *testing.T) {
	for text, want := range map[string]string{
		"lock@shed":           "lock@shed",
		"/dev/serialspan/a-b": "/dev/serialspan/a-b",
		"zone=a,kind=zwave":   "zone=a,kind=zwave",
		"":                    "''",
		"[::1]:6639":          "'[::1]:6639'",
		"/srv/Tür 1":          "'/srv/Tür 1'",
		"it's":                `'it'\''s'`,
		"a\n'1":               `$'a\012\0471'`,
	} {
		if got := naming.ShellWord(text); got != want {
			t.Errorf("ShellWord(%q) = %s, want %s", text, got, want)
		}
	}
}

func TestShellReadsShellWord(t *testing.T) {
	texts := []string{"", "$(echo no)", "`echo no`", "$HOME", "~", "a  b", "{a,b}", "!!", "=ls", "a\u202eb", "a\u2028b", "\x1b]0;x\a", `\'`, "'\n;echo no;'"}
	for b := 1; b < 256; b++ {
		texts = append(texts, string([]byte{byte(b)}), string([]byte{'a', byte(b), '7'}))
	}
	command := `printf '%s\0'`
	for _, text := range texts {
		word := naming.ShellWord(text)
		if strings.ContainsFunc(word, func(r rune) bool { return !unicode.IsPrint(r) || r == unicode.ReplacementChar }) {
			t.Errorf("ShellWord(%q) = %q, which a terminal does not show", text, word)
		}
		command += " " + word
	}
	out, err := exec.Command("bash", "-c", command).Output()
	if got := strings.Split(strings.TrimSuffix(string(out), "\x00"), "\x00"); err != nil || !slices.Equal(got, texts) {
		t.Errorf("bash read %q (%v), want %q", got, err, texts)
	}
}

func TestPrintable(t *testing.T) {
	for text, want := range map[string]string{
		`Tür 1, "温度" \ …`:          `Tür 1, "温度" \ …`,
		"a\nb\r\t\x00\x7f":         `a\nb\r\t\x00\x7f`,
		"\x1b[2J\u009b2J\x9b2J":    `\x1b[2J\u009b2J\x9b2J`,
		"\u202e\u2066\u200b\u2028": `\u202e\u2066\u200b\u2028`,
	} {
		if got := naming.Printable(text); got != want {
			t.Errorf("Printable(%q) = %s, want %s", text, got, want)
		}
	}
}
