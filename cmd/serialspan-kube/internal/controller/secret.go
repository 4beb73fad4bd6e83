package controller

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	core "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/serialspan/serialspan/mesh/identity"
)

// Secret is the Kubernetes object with the cluster secret for the agents of new nodes. This program creates it,
// and restores it if it is deleted. A template of the chart would make another secret at each update.
type Secret struct {
	// Name of the object; empty: agents are not started by Kubernetes.
	Name string
	// File is the file in which the agent of this node keeps the secret. After a rotation it has the new
	// one.
	File string
	// IsExternal says that the operator supplies the object, so this program never creates or changes it.
	IsExternal bool

	given identity.Secret // the last one that was written to the object
}

// SecretKey is the key of the text in the object.
const SecretKey = "secret"

// provide makes the object if there is none. If this node still has the secret of an earlier installation,
// provide uses that, so that all nodes join the same cluster again.
func (s *Secret) provide(ctx context.Context, c *Controller) error {
	if s.Name == "" {
		return nil
	}
	secrets := c.API.CoreV1().Secrets(c.Namespace)
	_, err := secrets.Get(ctx, s.Name, metav1.GetOptions{})
	if !apierrors.IsNotFound(err) {
		return err
	}
	secret, err := identity.ReadSecretFile(s.File)
	if errors.Is(err, fs.ErrNotExist) {
		secret, err = identity.NewSecret()
	}
	if err != nil {
		return err
	}
	return s.create(ctx, c, secret)
}

// create creates the missing object, unless the operator supplies it.
func (s *Secret) create(ctx context.Context, c *Controller, secret identity.Secret) error {
	if s.IsExternal {
		return fmt.Errorf("secret %s/%s does not exist; create it, or correct agent.secretName", c.Namespace, s.Name)
	}
	_, err := c.API.CoreV1().Secrets(c.Namespace).Create(ctx, &core.Secret{ObjectMeta: c.meta(s.Name), StringData: map[string]string{SecretKey: secret.Text()}}, metav1.CreateOptions{})
	if err != nil && !apierrors.IsAlreadyExists(err) {
		return fmt.Errorf("create the cluster secret: %w", err)
	}
	c.Log.Info("created the cluster secret for new nodes", "secret", s.Name, "fingerprint", secret.Fingerprint())
	return nil
}

// renew writes a newer secret to the object, once for each secret. If the operator supplies the object, it
// writes to latestSecret instead.
//
// It restores a deleted object, but only from File: with a new secret, the existing agents would not start again.
func (s *Secret) renew(ctx context.Context, c *Controller) error {
	if s.Name == "" || s.File == "" {
		return nil
	}
	now, err := identity.ReadSecretFile(s.File)
	hasFile := !errors.Is(err, fs.ErrNotExist)
	if hasFile && err != nil {
		return err
	}
	secrets := c.API.CoreV1().Secrets(c.Namespace)
	object, err := secrets.Get(ctx, s.Name, metav1.GetOptions{})
	switch {
	case apierrors.IsNotFound(err) && hasFile:
		return s.create(ctx, c, now)
	case apierrors.IsNotFound(err):
		return fmt.Errorf("secret %s/%s does not exist, and this node has no copy; create it with a member's cluster secret in the key %q", c.Namespace, s.Name, SecretKey)
	case !hasFile || now == s.given:
		return nil // nothing to write, so an unreachable API server does not matter
	case err != nil:
		return fmt.Errorf("renew the cluster secret: %w", err)
	}
	has, err := identity.ParseSecret(string(object.Data[SecretKey]))
	if err != nil {
		return fmt.Errorf("read secret %s/%s: %w", c.Namespace, s.Name, err)
	}
	if s.IsExternal {
		return keepLatest(ctx, c, now, has)
	}
	if now.Cluster == has.Cluster && now.Compare(has) > 0 {
		object.Data[SecretKey] = []byte(now.Text())
		if _, err := secrets.Update(ctx, object, metav1.UpdateOptions{}); err != nil {
			return fmt.Errorf("renew the cluster secret: %w", err)
		}
		c.Log.Info("new nodes will get the new cluster secret", "secret", s.Name, "fingerprint", now.Fingerprint())
	}
	s.given = now
	return nil
}
