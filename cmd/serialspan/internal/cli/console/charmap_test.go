package console

import (
	"strings"
	"testing"
)

// The expected results come from picocom 3.1, except for igncr and ignlf. That version aborts on those two, so
// they follow its manual.
func TestCharMap(t *testing.T) {
	const typed = "a\rb\nc\r\n\b\x7f"
	for names, want := range map[string]string{
		"":                   typed,
		"crlf":               "a\nb\nc\n\n\b\x7f",
		"crcrlf":             "a\r\nb\nc\r\n\n\b\x7f",
		"igncr":              "ab\nc\n\b\x7f",
		"lfcr":               "a\rb\rc\r\r\b\x7f",
		"lfcrlf":             "a\rb\r\nc\r\r\n\b\x7f",
		"ignlf":              "a\rbc\r\b\x7f",
		"bsdel":              "a\rb\nc\r\n\x7f\x7f",
		"crlf,lfcr":          "a\nb\rc\n\r\b\x7f",
		"crcrlf,ignlf,delbs": "a\r\nbc\r\n\b\b",
	} {
		var m CharMap
		if err := m.Set(names); err != nil || m.String() != names {
			t.Errorf("%q is read as %q, %v", names, m, err)
		}
		if have := string(m.apply([]byte(typed))); have != want {
			t.Errorf("map %q produced %q, want %q", names, have, want)
		}
	}

	for names, want := range map[string]string{"crhex": "crlf,crcrlf,igncr,lfcr", "crlf,igncr": "crlf and igncr map the same"} {
		if err := new(CharMap).Set(names); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Set(%q) returned %v, want an error with %q", names, err, want)
		}
	}

	for _, one := range mappings {
		if !strings.Contains(Mappings, " "+one.name+" ") {
			t.Errorf("the help lacks %s", one.name)
		}
	}
}

// FuzzCharMap: the result does not depend on how the bytes are split between reads.
func FuzzCharMap(f *testing.F) {
	f.Add("crcrlf,ignlf", "a\r", "\nb")
	f.Fuzz(func(t *testing.T, names, first, second string) {
		var m CharMap
		if m.Set(names) != nil {
			return
		}
		whole := string(m.apply([]byte(first + second)))
		if split := string(m.apply([]byte(first))) + string(m.apply([]byte(second))); split != whole || len(whole) > 2*len(first+second) {
			t.Errorf("mapping in two parts gave %q and in one part %q; want them equal, and at most twice the input size", split, whole)
		}
	})
}
