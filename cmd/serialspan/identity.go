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

// identityFormat has the NodeID in a comment, so that the whole text is a valid identity.
const identityFormat = "# NodeID %s\n%s\n"

// identityAnswer is the output of "identity new --json".
type identityAnswer struct {
	API      string          `json:"api"`
	Identity string          `json:"identity"` // empty if it was written to a file
	ID       identity.NodeID `json:"id"`
}

func (a *app) identityNewCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "new [FILE]",
		Short: "Generate an identity for a host, and print it or write it to a new file",
		Long: "new prints a new identity and its NodeID. With FILE, it writes both to that new file, with mode 0600, and prints " +
			"only the NodeID. It needs no agent. Give the identity to one host, in " +
			"the file that node.identity_file names or in $" + configs.IdentityVariable + ". That host takes the identity whenever " +
			"its state directory has none, so it is the same member after a reinstall. You can add the NodeID to allow and " +
			"cluster.admins before the host exists.\n\n" +
			"Anyone with the identity and the cluster secret can act as that host, so treat it like a password.",
		Args: cobra.MaximumNArgs(1),
	}
	asJSON := jsonFlag(c)

	c.RunE = func(_ *cobra.Command, args []string) error {
		id, err := identity.Generate()
		if err != nil {
			return err
		}

		answer := identityAnswer{API: client.Version, Identity: id.Text(), ID: id.ID()}
		if len(args) == 1 {
			if err := identity.CreateFile(args[0], fmt.Appendf(nil, identityFormat, id.ID(), id.Text())); err != nil {
				return err
			}
			answer.Identity = ""
		}

		switch {
		case *asJSON:
			err = a.printJSON(answer)
		case len(args) == 1:
			_, err = fmt.Fprintf(a.out, "NodeID %s\n", id.ID())
		default:
			_, err = fmt.Fprintf(a.out, identityFormat, id.ID(), naming.Printable(id.Text()))
		}
		return err
	}
	return c
}
