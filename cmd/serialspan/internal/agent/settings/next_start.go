package settings

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/faults"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/mesh/spelling"
	"github.com/serialspan/serialspan/mesh/system"
)

// The values of problem.Problem.Location for the private files that the next start must read.
const (
	SecretFileLocation   = "secret file"
	IdentityFileLocation = "identity file"
)

// secretProblems reports a secret file that would stop the next start. A running agent does not need the file, so
// the fault would otherwise stay unnoticed until a power cut.
func secretProblems(config configs.Config) []problem.Problem {
	_, err := identity.ReadSecretFile(config.Cluster.SecretFile)
	if err == nil || isRewrittenAtStart(config, err) {
		return nil
	}
	p := cannotStart(SecretFileLocation, err)
	if !errors.Is(err, identity.ErrExposed) {
		p.Next = "restore the file, or copy it from another member, and make it readable only by the agent's user"
	}
	return []problem.Problem{p}
}

// identityProblems reports an identity file that others can read, which would stop the next start.
func identityProblems(stateDir string) []problem.Problem {
	path := filepath.Join(stateDir, "identity")
	file, err := os.Open(path)
	if err != nil {
		return nil
	}
	defer file.Close()
	err = system.CheckPrivate(file)
	if !errors.Is(err, identity.ErrExposed) {
		return nil
	}
	return []problem.Problem{cannotStart(IdentityFileLocation, fmt.Errorf("read identity %q: %w", path, err))}
}

func cannotStart(location string, err error) problem.Problem {
	p := faults.Printable(problem.FromError(problem.ConfigInvalid, location, err))
	p.Cause = "the agent cannot start again: " + p.Cause
	p.Location = location
	return p
}

// isRewrittenAtStart reports whether the next start would replace the secret file with the secret in the environment.
// err says why the file cannot be read.
func isRewrittenAtStart(config configs.Config, err error) bool {
	isKeptInFile := config.File == "" || os.Getenv(configs.SecretFileVariable) != ""
	if os.Getenv(configs.SecretVariable) == "" || !isKeptInFile {
		return false
	}
	if errors.Is(err, identity.ErrSecret) {
		mayLeave, _ := spelling.Bool(strings.TrimSpace(os.Getenv("SERIALSPAN_LEAVE")))
		return mayLeave
	}
	return errors.Is(err, fs.ErrNotExist)
}
