package setup_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/setup"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/identity"
)

// A secret from the environment replaces another cluster's only if SERIALSPAN_LEAVE is true. It replaces a secret of the
// same cluster only if that is older.
func TestKeepSecret(t *testing.T) {
	older := identity.SecretOf(identity.ClusterID{1}, 1, [32]byte{4}).Text() + "\n"
	given := identity.SecretOf(identity.ClusterID{1}, 2, [32]byte{1}).Text() + "\n"
	rotated := identity.SecretOf(identity.ClusterID{1}, 3, [32]byte{2}).Text() + "\n"
	other := identity.SecretOf(identity.ClusterID{2}, 1, [32]byte{3}).Text() + "\n"

	for name, test := range map[string]struct{ stored, leave, want, refusal string }{
		"first start":         {want: given},
		"rotated":             {stored: rotated, leave: "true", want: rotated},
		"same":                {stored: given, want: given},
		"older":               {stored: older, want: given},
		"other cluster":       {stored: other, want: other, refusal: "SERIALSPAN_LEAVE=true"},
		"other, not to leave": {stored: other, leave: "false", want: other, refusal: "agent.secretName"},
		"other, to leave":     {stored: other, leave: "true", want: given},
		"damaged":             {stored: other[:20], want: other[:20], refusal: "SERIALSPAN_LEAVE=true"},
		"damaged, to leave":   {stored: other[:20], leave: "true", want: given},
		"unknown word":        {stored: other, leave: "maybe", want: other, refusal: "use true or false"},
	} {
		t.Run(name, func(t *testing.T) {
			file := filepath.Join(t.TempDir(), "cluster.secret")
			t.Setenv("SERIALSPAN_SECRET", given)
			t.Setenv("SERIALSPAN_CLUSTER_SECRET_FILE", file)
			t.Setenv("SERIALSPAN_LEAVE", test.leave)
			if test.stored != "" {
				if err := os.WriteFile(file, []byte(test.stored), 0o600); err != nil {
					t.Fatal(err)
				}
			}

			var notes strings.Builder
			err := setup.KeepEnvironmentSecret(configs.Config{}, &notes)
			if (err != nil) != (test.refusal != "") || err != nil && !strings.Contains(err.Error(), test.refusal) {
				t.Errorf("error %v, want %q", err, test.refusal)
			}

			if now, err := os.ReadFile(file); string(now) != test.want {
				t.Errorf("the file has %q, %v; want %q", now, err, test.want)
			}
			isReplaced := test.stored != "" && test.stored != test.want
			if previous, _ := os.ReadFile(file + identity.PreviousSuffix); isReplaced && string(previous) != test.stored {
				t.Errorf("the former secret is lost: %q", previous)
			}
			if isReplaced != (notes.Len() > 0) {
				t.Errorf("the notes are %q, want a note = %v", notes.String(), isReplaced)
			}
		})
	}
}

// The members may still accept the stored secret, so the agent must start.
func TestNewerSecretThatCannotBeStored(t *testing.T) {
	file, stored := filepath.Join(t.TempDir(), "cluster.secret"), identity.SecretOf(identity.ClusterID{1}, 1, [32]byte{1})
	t.Setenv("SERIALSPAN_SECRET", identity.SecretOf(identity.ClusterID{1}, 2, [32]byte{2}).Text())
	t.Setenv("SERIALSPAN_CLUSTER_SECRET_FILE", file)
	obstacle := filepath.Join(file+identity.PreviousSuffix, "folder") // unlike a file mode, it also stops root
	if err := errors.Join(identity.WriteSecretFile(file, stored), os.MkdirAll(obstacle, 0o700)); err != nil {
		t.Fatal(err)
	}

	var notes strings.Builder
	if err := setup.KeepEnvironmentSecret(configs.Config{}, &notes); err != nil || !strings.Contains(notes.String(), "cannot store") {
		t.Errorf("got the error %v and the notes %q, want no error and a note on the failure", err, notes.String())
	}
	if now, err := identity.ReadSecretFile(file); now != stored {
		t.Errorf("the file has key %d (%v), want key 1", now.KeyNumber, err)
	}
}
