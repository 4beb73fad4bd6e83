package lab

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/cache"
)

// ProgramOf returns the path of the serialspan binary for a git revision. The revision is exported and built on
// first use, and then cached. Concurrent tests share the export, so they must not modify it.
//
// If the checkout lacks the revision, as shallow CI clones often do, it is fetched from a remote into a temporary
// repository. In that case, the revision must be a tag or a full hash.
func ProgramOf(tb testing.TB, revision string) string {
	tb.Helper()
	repository, commit, err := findCommit(Root(tb), revision, filepath.Join(tb.TempDir(), "fetched"))
	if err != nil {
		Skip(tb, fmt.Sprintf("get revision %s: %v", revision, err))
	}
	name := fmt.Sprintf("revision-%s-%s-%s-pgo-%s", commit, runtime.Version(), runtime.GOARCH, pgo())
	dir, err := cache.Dir(name, func(dir string) error { return buildRevision(repository, commit, dir) })
	if err != nil {
		tb.Fatalf("build %s: %v", revision, err)
	}
	return filepath.Join(dir, "bin", "serialspan")
}

// buildRevision exports a commit into dir and builds its program there.
func buildRevision(repository, commit, dir string) error {
	export := exec.Command("sh", "-c", `git -C "$0" archive "$1" | tar -x -C "$2"`, repository, commit, dir)
	if out, err := export.CombinedOutput(); err != nil {
		return fmt.Errorf("export it: %w: %s", err, out)
	}
	if out, err := makeBuild(dir, "VERSION="+commit).CombinedOutput(); err != nil {
		return fmt.Errorf("%w\n%s", err, out)
	}
	_, err := os.Stat(filepath.Join(dir, "bin", "serialspan"))
	return err
}

// findCommit returns a repository that contains the revision, and the commit's short hash. The repository is
// either checkout, or a new one created at the path fetched.
func findCommit(checkout, revision, fetched string) (repository, commit string, err error) {
	if commit, err = git(checkout, "rev-parse", "--short=10", "--verify", revision+"^{commit}"); err == nil {
		return checkout, commit, nil
	}

	remotes, err := git(checkout, "remote")
	if err != nil {
		return "", "", err
	}
	if remotes == "" {
		return "", "", errors.New("this checkout lacks it and has no remote to fetch it from; clone with the whole history")
	}

	if _, err := git(".", "init", "--quiet", "--bare", fetched); err != nil {
		return "", "", err
	}
	for remote := range strings.FieldsSeq(remotes) {
		address, err2 := git(checkout, "remote", "get-url", remote)
		if err2 == nil {
			_, err2 = git(fetched, "fetch", "--quiet", "--depth=1", address, revision)
		}
		if err2 == nil {
			commit, err = git(fetched, "rev-parse", "--short=10", "FETCH_HEAD^{commit}")
			return fetched, commit, err
		}
		err = errors.Join(err, err2)
	}
	return "", "", err
}

// git runs git in dir and returns its trimmed output.
func git(dir string, args ...string) (string, error) {
	out, err := exec.Command("git", append([]string{"-C", dir}, args...)...).Output()
	if failed, ok := errors.AsType[*exec.ExitError](err); ok {
		err = fmt.Errorf("git %s: %w: %s", strings.Join(args, " "), err, strings.TrimSpace(string(failed.Stderr)))
	}
	return strings.TrimSpace(string(out)), err
}
