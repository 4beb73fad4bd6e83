package identity_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/serialspan/serialspan/mesh/identity"
)

func secretOf(number uint32, which byte) identity.Secret {
	return identity.SecretOf(identity.ClusterID{1}, number, [32]byte{which})
}

// ReplaceSecretFile writes the new secret, keeps the previous one as a backup, and leaves no other files behind.
// If it fails, the secret is unchanged.
func TestReplaceSecretFile(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "cluster.secret")

	for n := uint32(1); n <= 3; n++ {
		if err := identity.ReplaceSecretFile(path, secretOf(n, 0)); err != nil {
			t.Fatal(err)
		}
		have, err := identity.ReadSecretFile(path)
		if err != nil || have != secretOf(n, 0) {
			t.Errorf("ReadSecretFile = %v, %v; want secret %d", have, err, n)
		}
		if n > 1 {
			if before, err := identity.ReadSecretFile(path + identity.PreviousSuffix); err != nil || before != secretOf(n-1, 0) {
				t.Errorf("the backup contains %v, %v; want secret %d", before, err, n-1)
			}
		}
	}

	link := filepath.Join(t.TempDir(), "link")
	if err := os.Symlink(path, link); err != nil {
		t.Fatal(err)
	}
	if err := identity.ReplaceSecretFile(link, secretOf(4, 0)); err != nil {
		t.Fatal(err)
	}
	if have, err := identity.ReadSecretFile(path); err != nil || have.KeyNumber != 4 {
		t.Errorf("after replacing through a symlink, the file contains %v, %v; want secret 4", have, err)
	}
	if info, err := os.Lstat(link); err != nil || info.Mode()&fs.ModeSymlink == 0 {
		t.Errorf("the symlink was not preserved (error: %v)", err)
	}

	names := func() (all []string) {
		entries, _ := os.ReadDir(dir)
		for _, e := range entries {
			all = append(all, e.Name())
		}
		return all
	}
	if have := names(); len(have) != 2 {
		t.Errorf("the directory contains %v, want only the secret and its backup", have)
	}

	// Put a directory at the backup's path, so that writing the backup fails.
	if err := os.Remove(path + identity.PreviousSuffix); err != nil {
		t.Fatal(err)
	}
	if err := os.MkdirAll(filepath.Join(path+identity.PreviousSuffix, "x"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := identity.ReplaceSecretFile(path, secretOf(5, 0)); err == nil {
		t.Error("ReplaceSecretFile succeeded although the backup cannot be written")
	}
	if have, err := identity.ReadSecretFile(path); err != nil || have.KeyNumber != 4 || len(names()) != 2 {
		t.Errorf("after the failure, the secret is %v, %v and the files are %v; want secret 4 and two files", have, err, names())
	}

	if err := identity.ReplaceSecretFile(filepath.Join(dir, "no", "such"), secretOf(1, 0)); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("replacing in a missing directory returned %v, want fs.ErrNotExist", err)
	}
}

func TestSecretOrder(t *testing.T) {
	one, other := secretOf(7, 1), secretOf(7, 2)
	if one.Compare(other) == 0 || one.Compare(other) != -other.Compare(one) || one.Compare(one) != 0 {
		t.Error("Compare does not consistently order secrets with the same key number")
	}
	if secretOf(8, 1).Compare(one) <= 0 || secretOf(8, 1).Compare(other) <= 0 {
		t.Error("a secret with a higher key number does not compare as newer")
	}

	next, err := one.Renewed(8)
	if err != nil {
		t.Errorf("Renewed: %v", err)
		return
	}
	if next.Cluster != one.Cluster || next.KeyNumber != 8 {
		t.Errorf("Renewed = %v, want the same cluster and key number 8", next)
	}
	if next.JoinKey() == one.JoinKey() {
		t.Error("the renewed secret has the old join key")
	}
}
