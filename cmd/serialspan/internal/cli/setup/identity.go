package setup

import (
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/cluster"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/system"
	"github.com/serialspan/serialspan/registry/naming"
)

// environmentIdentity returns the identity in configs.IdentityVariable, or nil if there is none.
func environmentIdentity() (*identity.Identity, error) {
	return cluster.NewProvision(configs.Node{}, os.Getenv(configs.IdentityVariable)).Read()
}

// keepEnvironmentIdentity stores the identity from the environment in the state directory, unless that has one. A
// service would not see the variable. The configuration file must exist.
func (s *setup) keepEnvironmentIdentity() error {
	id, err := environmentIdentity()
	if id == nil {
		return err
	}
	config, err := configs.Load(s.configFile())
	if err != nil {
		return err
	}

	dir := config.Node.StateDir
	stored, err := storedNodeID(config, identityFile)
	if !errors.Is(err, fs.ErrNotExist) {
		if err == nil && stored != id.ID() {
			s.Note("this host keeps its identity %s, although $%s has %s; to use that one, stop the agent, delete the file %q in %s, "+
				"and start the agent with that variable",
				stored, configs.IdentityVariable, id.ID(), identityFile, naming.Printable(dir))
		}
		return nil // the agent repairs or reports a damaged file
	}

	if err := system.MakePrivateDir(dir); err != nil {
		return fmt.Errorf("create state directory: %w", err)
	}
	// No machine ID, because this may be the system that builds an image for the host.
	_, _, err = identity.LoadOr(dir, "", func() (*identity.Identity, error) { return id, nil })
	return err
}
