package setup

import (
	"strings"
	"testing"
)

// An options file can set only SERIALSPAN_ environment variables. The commands that read it are tested in
// tests/scripts/config_check.txtar.
func FuzzOptions(f *testing.F) {
	f.Add([]byte("\ufeff{\"cluster_join\": [\"a\"],\r\n\"node_name\": \"b\", \"mesh_lan\": false}"))
	f.Fuzz(func(t *testing.T, text []byte) {
		variables, _ := variablesOfOptions(text)
		for name := range variables {
			if !strings.HasPrefix(name, "SERIALSPAN_") {
				t.Errorf("the options set %q, want only SERIALSPAN_ variables", name)
			}
		}
	})
}
