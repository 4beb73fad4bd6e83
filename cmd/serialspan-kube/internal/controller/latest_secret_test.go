package controller

import (
	"log/slog"
	"path/filepath"
	"testing"

	core "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/serialspan/serialspan/mesh/identity"
)

// The controller never changes the operator's Secret, and never puts an older or a foreign secret into serialspan-latest.
func TestLatestSecret(t *testing.T) {
	old, newer := identity.SecretOf(identity.ClusterID{1}, 1, [32]byte{1}), identity.SecretOf(identity.ClusterID{1}, 2, [32]byte{2})
	foreign := identity.SecretOf(identity.ClusterID{2}, 9, [32]byte{3})

	for name, test := range map[string]struct {
		own          identity.Secret
		latest, want string
	}{
		"first start":        {old, "", old.Text()},
		"rotation":           {newer, old.Text(), newer.Text()},
		"outdated node":      {old, newer.Text(), newer.Text()},
		"node of a stranger": {foreign, old.Text(), old.Text()},
		"earlier cluster":    {old, foreign.Text(), old.Text()},
		"damaged":            {old, "text", old.Text()},
	} {
		file := filepath.Join(t.TempDir(), "cluster.secret")
		if err := identity.WriteSecretFile(file, test.own); err != nil {
			t.Fatal(err)
		}
		object := func(name, text string) *core.Secret {
			return &core.Secret{ObjectMeta: metav1.ObjectMeta{Name: name, Namespace: "serialspan"}, Data: map[string][]byte{SecretKey: []byte(text)}}
		}
		api := fake.NewClientset(object("mesh", old.Text()))
		if test.latest != "" {
			api = fake.NewClientset(object("mesh", old.Text()), object(latestSecret, test.latest))
		}

		c := &Controller{Namespace: "serialspan", API: api, Log: slog.New(slog.DiscardHandler), Secret: Secret{Name: "mesh", File: file, IsExternal: true}}
		if err := c.Secret.renew(t.Context(), c); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		for secret, want := range map[string]string{"mesh": old.Text(), latestSecret: test.want} {
			got, err := api.CoreV1().Secrets("serialspan").Get(t.Context(), secret, metav1.GetOptions{})
			if err != nil || string(got.Data[SecretKey]) != want {
				t.Errorf("%s: Secret %s has %q (%v), want %q", name, secret, got.Data[SecretKey], err, want)
			}
		}
	}
}
