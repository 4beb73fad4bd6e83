package controller

import (
	"context"
	"fmt"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	applycore "k8s.io/client-go/applyconfigurations/core/v1"

	"github.com/serialspan/serialspan/cmd/serialspan-kube/internal/serialdevice"
	"github.com/serialspan/serialspan/mesh/identity"
)

// latestSecret is the Secret with the newest cluster secret, if the operator supplies the other one. No manifest names
// it, so no sync can restore an old value. It has no owner, because a reinstall needs it too.
const latestSecret = "serialspan-latest"

// keepLatest writes the secret of this node to latestSecret, unless that has the same or a newer one. declared is the
// operator's secret, and decides which cluster counts.
func keepLatest(ctx context.Context, c *Controller, own, declared identity.Secret) error {
	if own.Cluster != declared.Cluster {
		return nil // this node's agent has not restarted since the operator changed the cluster
	}

	secrets := c.API.CoreV1().Secrets(c.Namespace)
	object, err := secrets.Get(ctx, latestSecret, metav1.GetOptions{})
	if err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("read secret %s/%s: %w", c.Namespace, latestSecret, err)
	}
	if err == nil {
		stored, err := identity.ParseSecret(string(object.Data[SecretKey]))
		if err == nil && stored.Cluster == own.Cluster && stored.Compare(own) >= 0 {
			return nil
		}
	}

	latest := applycore.Secret(latestSecret, c.Namespace).WithData(map[string][]byte{SecretKey: []byte(own.Text())})
	if _, err := secrets.Apply(ctx, latest, metav1.ApplyOptions{FieldManager: serialdevice.Domain, Force: true}); err != nil {
		return fmt.Errorf("write secret %s/%s: %w", c.Namespace, latestSecret, err)
	}
	c.Log.Info("new nodes will get the new cluster secret", "secret", latestSecret, "fingerprint", own.Fingerprint())
	return nil
}
