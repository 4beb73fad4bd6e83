package cluster

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync/atomic"

	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
)

// SecretFile writes a rotated secret to the file that cluster.secret_file names. Some files cannot be written,
// such as a secret that Kubernetes mounts. SecretFile then writes a copy to the state directory, and the
// operator has to copy that to the file's source. The agent itself does not need the copy, because the mesh
// stores its keys in a separate file.
//
// It is safe for concurrent use.
type SecretFile struct {
	path string // the value of cluster.secret_file
	dir  string // the state directory
	log  *slog.Logger

	unsaved atomic.Pointer[problem.Problem] // the problem that the last completed write left

	writing mesh.WriteLock // guards the fields below
	want    identity.Secret
	err     error // why the file does not contain the secret; nil if it does
	copyErr error // why the copy could not be written; valid only while err is set
}

// newSecretFile returns the SecretFile at path. dir is the state directory. newSecretFile reads and writes nothing.
func newSecretFile(path, dir string, log *slog.Logger) *SecretFile {
	return &SecretFile{path: path, dir: dir, log: log}
}

// NewestSecret returns the secret in the file at path, or the copy in the state directory dir if that is newer.
// A copy exists after a rotation if the file could not be written.
func NewestSecret(path, dir string) (identity.Secret, error) {
	secret, err := identity.ReadSecretFile(path)
	if err != nil {
		return secret, err
	}
	kept, err := identity.ReadSecretFile(newSecretFile(path, dir, nil).copyPath())
	if err == nil && kept.Cluster == secret.Cluster && kept.Compare(secret) > 0 {
		return kept, nil
	}
	return secret, nil
}

// Keep writes a secret to the file. It is used as mesh.Config.OnSecret.
func (s *SecretFile) Keep(secret identity.Secret) {
	s.writing.Lock()
	defer s.endWrite()
	s.want = secret
	s.writeLocked()
}

// Retry writes the secret if that failed before.
func (s *SecretFile) Retry() {
	s.writing.Lock()
	defer s.endWrite()
	if s.err != nil {
		s.writeLocked()
	}
}

// copyPath is the path of the copy in the state directory.
func (s *SecretFile) copyPath() string { return filepath.Join(s.dir, configs.SecretFileName) }

func (s *SecretFile) writeLocked() {
	have, err := identity.ReadSecretFile(s.path)
	if err == nil && have == s.want {
		s.markWritten()
		return
	}

	if err = identity.ReplaceSecretFile(s.path, s.want); err == nil {
		s.log.Info("cluster secret written", "path", s.path, "fingerprint", s.want.Fingerprint())
		s.markWritten()
		return
	}

	if s.err == nil {
		s.log.Warn("cluster secret cannot be written where the configuration says", "err", err)
	}
	s.err = err

	s.copyErr = nil
	if have, readErr := identity.ReadSecretFile(s.copyPath()); readErr == nil && have == s.want {
		return
	}
	s.copyErr = identity.ReplaceSecretFile(s.copyPath(), s.want)
}

// markWritten records that the file contains the secret, and removes the copy.
func (s *SecretFile) markWritten() {
	s.err = nil
	if s.copyPath() == s.path {
		return
	}
	for _, path := range []string{s.copyPath(), s.copyPath() + identity.PreviousSuffix} {
		if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			s.log.Warn("copy of the cluster secret not removed", "err", err)
		}
	}
}

// Problems returns the problems of the secret file. The result may contain zero values, which the list of problems
// ignores. inUse is the agent's present cluster.
func (s *SecretFile) Problems(inUse identity.ClusterID) []problem.Problem {
	all := append(s.writing.Diagnose(), s.otherClusterProblem(inUse))
	if p := s.unsaved.Load(); p != nil {
		all = append(all, *p)
	}
	return all
}

const secretFileKey = "cluster.secret_file"

// endWrite makes the result of a write visible to Problems, and unlocks s.writing.
func (s *SecretFile) endWrite() {
	s.unsaved.Store(new(s.problem()))
	s.writing.Unlock()
}

// problem returns the problem of the last write, or the zero value if it succeeded. The caller holds s.writing.
func (s *SecretFile) problem() problem.Problem {
	if s.err == nil {
		return problem.Problem{}
	}
	if s.copyErr != nil {
		return problem.Problem{
			Code:   problem.SecretNotWritten,
			Object: secretFileKey,
			Cause: fmt.Sprintf("the new secret (key %d) is in use, but could not be saved to this file (%v) or to the state directory (%v), "+
				"so a restart may lock this host out", s.want.KeyNumber, s.err, s.copyErr),
			Next: fmt.Sprintf("make the disk writable, copy the secret file from another member to %s or its source, and only then restart the agent",
				s.path),
		}
	}
	return problem.Problem{
		Code:   problem.SecretNotWritten,
		Object: secretFileKey,
		Cause:  fmt.Sprintf("the new secret (key %d) is in use, but could not be saved to this file: %v", s.want.KeyNumber, s.err),
		Next:   fmt.Sprintf("copy %s to the file's source (a Kubernetes secret, a provisioning system), then restart the agent", s.copyPath()),
	}
}

// otherClusterProblem returns a problem if the file contains the secret of a different cluster than inUse. Otherwise
// it returns the zero value.
func (s *SecretFile) otherClusterProblem(inUse identity.ClusterID) problem.Problem {
	secret, err := identity.ReadSecretFile(s.path)
	if err != nil || secret.Cluster == inUse {
		return problem.Problem{}
	}
	return problem.Problem{
		Code:   problem.SecretOtherCluster,
		Object: secretFileKey,
		Cause:  fmt.Sprintf("%s now contains the secret of a different cluster, %s, but the agent is still in the old cluster", s.path, secret.Fingerprint()),
		Next:   "restart the agent",
	}
}
