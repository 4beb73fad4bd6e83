package setup

import (
	"os"
	"path/filepath"
	"testing"
)

// The state goes next to a new configuration only if that makes it persistent, and abandons no identity.
func TestShouldAvoidStateDir(t *testing.T) {
	for name, test := range map[string]struct {
		stateOnTmpfs, configOnTmpfs, hasIdentity bool
		variable                                 string
		want                                     bool
	}{
		"a server":                  {},
		"a router":                  {stateOnTmpfs: true, want: true},
		"a router with an identity": {stateOnTmpfs: true, hasIdentity: true},
		"a diskless host":           {stateOnTmpfs: true, configOnTmpfs: true},
		"a chosen directory":        {stateOnTmpfs: true, variable: "/data"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv("SERIALSPAN_NODE_STATE_DIR", test.variable)
			state, config := t.TempDir(), t.TempDir()
			if test.hasIdentity {
				if err := os.WriteFile(filepath.Join(state, "identity"), nil, 0o600); err != nil {
					t.Fatalf("create the identity: %v", err)
				}
			}

			onTmpfs := map[string]bool{state: test.stateOnTmpfs, config: test.configOnTmpfs}
			got := shouldAvoidStateDir(state, config, func(dir string) bool { return onTmpfs[dir] })
			if got != test.want {
				t.Errorf("shouldAvoidStateDir: got %v, want %v", got, test.want)
			}
		})
	}
}
