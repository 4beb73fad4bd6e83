package console

import (
	"fmt"
	"slices"
	"strings"
)

// mapping replaces one byte.
type mapping struct {
	name string
	from byte
	to   string
}

// mappings uses the same names and meanings as picocom(1).
var mappings = []mapping{
	{"crlf", '\r', "\n"}, {"crcrlf", '\r', "\r\n"}, {"igncr", '\r', ""},
	{"lfcr", '\n', "\r"}, {"lfcrlf", '\n', "\r\n"}, {"ignlf", '\n', ""},
	{"bsdel", '\b', "\x7f"}, {"delbs", '\x7f', "\b"},
}

// Mappings is the help text that lists the names that a CharMap accepts.
const Mappings = `  crlf    CR becomes LF       lfcr    LF becomes CR
  crcrlf  CR becomes CR LF    lfcrlf  LF becomes CR LF
  igncr   CR is ignored       ignlf   LF is ignored
  bsdel   BS becomes DEL      delbs   DEL becomes BS
`

// CharMap replaces line endings and backspaces in one direction. It maps each byte separately and only once, so
// crlf together with lfcr swaps CR and LF. The zero value changes nothing.
type CharMap struct{ chosen []mapping }

// Set parses comma-separated names, such as crcrlf,delbs. It refuses two names for the same byte, where picocom
// would ignore one of them. It implements pflag.Value.
func (m *CharMap) Set(text string) error {
	var next CharMap
	for name := range strings.FieldsSeq(strings.ReplaceAll(text, ",", " ")) {
		at := slices.IndexFunc(mappings, func(known mapping) bool { return known.name == name })
		if at < 0 {
			return fmt.Errorf("%q is not a valid mapping; use one or more of %s", name, CharMap{mappings})
		}
		if other, ok := next.of(mappings[at].from); ok && other.name != name {
			return fmt.Errorf("%s and %s map the same character; use only one", other.name, name)
		}
		next.chosen = append(next.chosen, mappings[at])
	}
	*m = next
	return nil
}

// Type implements pflag.Value.
func (CharMap) Type() string { return "map" }

// String returns the names in the format that Set accepts.
func (m CharMap) String() string {
	var names []string
	for _, one := range m.chosen {
		names = append(names, one.name)
	}
	return strings.Join(names, ",")
}

// of returns the mapping of a byte.
func (m CharMap) of(b byte) (mapping, bool) {
	for _, one := range m.chosen {
		if one.from == b {
			return one, true
		}
	}
	return mapping{}, false
}

// apply returns the mapped bytes. It does not change p, but may return it.
func (m CharMap) apply(p []byte) []byte {
	if len(m.chosen) == 0 {
		return p
	}
	mapped := make([]byte, 0, len(p))
	for _, b := range p {
		if one, ok := m.of(b); ok {
			mapped = append(mapped, one.to...)
		} else {
			mapped = append(mapped, b)
		}
	}
	return mapped
}
