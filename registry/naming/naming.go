// Package naming checks the names of devices and nodes, and expands the name templates of rules.
// It also quotes texts that are no such names, for messages and commands.
package naming

import "fmt"

// MaxLen is the length of the longest name, in bytes.
const MaxLen = 63

// Valid reports whether Check accepts s.
func Valid(s string) bool { return Check(s) == nil }

// Check returns an error if s is not a valid name for a device or node. A name has 1 to
// MaxLen ASCII letters, digits, '.', '_' and '-', and begins with a letter or digit. So it
// can be used without quotes in shells, URLs, file names and name@node.
func Check(s string) error {
	if len(s) == 0 || len(s) > MaxLen {
		return fmt.Errorf("the name has %d bytes, want 1 to %d", len(s), MaxLen)
	}
	for i, c := range []byte(s) {
		switch {
		case 'a' <= c && c <= 'z', 'A' <= c && c <= 'Z', '0' <= c && c <= '9':
		case i > 0 && (c == '-' || c == '_' || c == '.'):
		default:
			return fmt.Errorf("%q is not allowed at position %d of a name; use letters, digits, '-', '_' and '.'", c, i+1)
		}
	}
	return nil
}
