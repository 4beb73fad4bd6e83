package controller

import (
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	core "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/serialspan/serialspan/cmd/serialspan-kube/internal/serialdevice"
	"github.com/serialspan/serialspan/mesh/identity"
)

// The controller restores its deleted Secret from the node's secret file. If the file is missing or the Secret is
// managed externally, it reports a fault instead.
func TestDeletedSecret(t *testing.T) {
	secret, err := identity.NewSecret()
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "cluster.secret")
	if err := identity.WriteSecretFile(file, secret); err != nil {
		t.Fatal(err)
	}

	for name, test := range map[string]struct {
		secret     Secret
		isRestored bool
	}{
		"own":              {Secret{Name: "mesh", File: file}, true},
		"no file":          {Secret{Name: "mesh", File: file + ".missing"}, false},
		"agent.secretName": {Secret{Name: "mesh", File: file, IsExternal: true}, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			k := newCluster(t, func(k *cluster) { k.secret = test.secret })
			secrets := k.api.CoreV1().Secrets("serialspan")
			object := &core.Secret{ObjectMeta: metav1.ObjectMeta{Name: "mesh"}, Data: map[string][]byte{SecretKey: []byte(secret.Text())}}
			if _, err := secrets.Create(t.Context(), object, metav1.CreateOptions{}); err != nil {
				t.Fatal(err)
			}
			k.publish("lock")
			time.Sleep(time.Minute)
			k.want("lock", serialdevice.ControllerHealthy, "none")

			if err := secrets.Delete(t.Context(), "mesh", metav1.DeleteOptions{}); err != nil {
				t.Fatal(err)
			}
			time.Sleep(secretPause + time.Second)
			object, err := secrets.Get(t.Context(), "mesh", metav1.GetOptions{})
			time.Sleep(faultTime)

			if test.isRestored {
				if err != nil || object.StringData[SecretKey] != secret.Text() {
					t.Errorf("%s: %v; want a Secret with the node's secret", name, err)
				}
				k.want("lock", serialdevice.ControllerHealthy, "none")
				return
			}
			if !apierrors.IsNotFound(err) {
				t.Errorf("%s: %v; want no Secret", name, err)
			}
			k.want("lock", serialdevice.ControllerHealthy, "False SecretNotRenewed")
		})
	}
}
