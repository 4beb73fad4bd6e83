package setup_test

import (
	"io"
	"path/filepath"
	"testing"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/setup"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/identity"
)

// The agent starts with the newest of the declared, the latest and the stored secret, within the declared cluster.
func TestLatestSecret(t *testing.T) {
	var none identity.Secret
	old, newer := identity.SecretOf(identity.ClusterID{1}, 1, [32]byte{1}), identity.SecretOf(identity.ClusterID{1}, 2, [32]byte{2})
	foreign := identity.SecretOf(identity.ClusterID{2}, 9, [32]byte{3})

	for name, test := range map[string]struct{ declared, latest, stored, want identity.Secret }{
		"wiped after a rotation":   {old, newer, none, newer},
		"off during a rotation":    {old, newer, old, newer},
		"declared is newest":       {newer, old, old, newer},
		"stored is newest":         {old, old, newer, newer},
		"no latest":                {old, none, none, old},
		"latest of other cluster":  {old, foreign, old, old},
		"stored of other cluster":  {old, newer, foreign, newer},
		"declared cluster changes": {foreign, newer, newer, foreign},
	} {
		file, latest := filepath.Join(t.TempDir(), "cluster.secret"), ""
		if test.latest != none {
			latest = test.latest.Text()
		}
		t.Setenv("SERIALSPAN_SECRET", test.declared.Text())
		t.Setenv("SERIALSPAN_LATEST_SECRET", latest)
		t.Setenv("SERIALSPAN_CLUSTER_SECRET_FILE", file)
		t.Setenv("SERIALSPAN_LEAVE", "true")
		if test.stored != none {
			if err := identity.WriteSecretFile(file, test.stored); err != nil {
				t.Fatal(err)
			}
		}

		err := setup.KeepEnvironmentSecret(configs.Config{}, io.Discard)
		if got, _ := identity.ReadSecretFile(file); err != nil || got != test.want {
			t.Errorf("%s: got key %d and the error %v, want key %d", name, got.KeyNumber, err, test.want.KeyNumber)
		}
	}
}
