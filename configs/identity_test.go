package configs_test

import (
	"encoding/hex"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/identity"
)

// A private identity never appears in an error or a shown text, in either of its forms and under any key.
func TestIdentityIsHidden(t *testing.T) {
	id := identity.FromSeed([32]byte([]byte("a seed of exactly thirty-two len")))
	seed := hex.EncodeToString(id.Private().Seed())
	for value, private := range map[string]string{id.Text(): id.Text()[20:40], "seed " + seed: seed[20:40]} {
		for _, key := range []string{"identity_file", "identity", "name"} {
			text := "node:\n  " + key + ": " + value + "\n"
			if shown, _ := configs.HideSecrets(text); strings.Contains(shown, private) {
				t.Errorf("HideSecrets returned %q, want the identity hidden", shown)
			}

			file := filepath.Join(t.TempDir(), configs.FileName)
			if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
			if _, err := configs.Load(file); err == nil || strings.Contains(err.Error(), private) {
				t.Errorf("node.%s: got %v, want an error without the identity", key, err)
			}
		}
	}
}
