package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry/naming"
)

func (a *app) identityCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "identity",
		Short: "Generate an identity that survives a reinstall",
		Args:  cobra.ArbitraryArgs,
		RunE:  func(*cobra.Command, []string) error { return wrongUsage("identity: use \"identity new\"") },
	}
	c.AddCommand(a.identityNewCommand())
	return c
}

// identityAnswer is the output of "identity new --json".
type identityAnswer struct {
	API      string          `json:"api"`
	Identity string          `json:"identity"`
	ID       identity.NodeID `json:"id"`
}

func (a *app) identityNewCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "new",
		Short: "Generate an identity for a host, and print it with its NodeID",
		Long: "new prints a new identity and its NodeID. It needs no agent, and changes nothing. Give the output to one host, in " +
			"the file that node.identity_file names or in $" + configs.IdentityVariable + ". That host takes the identity whenever " +
			"its state directory has none, so it is the same member after a reinstall. You can add the NodeID to allow and " +
			"cluster.admins before the host exists.\n\n" +
			"Anyone with the identity and the cluster secret can act as that host, so treat it like a password.",
		Args: cobra.NoArgs,
	}
	asJSON := jsonFlag(c)

	c.RunE = func(*cobra.Command, []string) error {
		id, err := identity.Generate()
		if err != nil {
			return err
		}
		if *asJSON {
			return a.printJSON(identityAnswer{API: client.Version, Identity: id.Text(), ID: id.ID()})
		}

		// The NodeID is in a comment, so that the whole output is a valid identity.
		_, err = fmt.Fprintf(a.out, "# NodeID %s\n%s\n", id.ID(), naming.Printable(id.Text()))
		return err
	}
	return c
}
