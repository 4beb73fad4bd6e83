package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/identity"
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
	Identity string          `json:"identity,omitempty"` // empty if it was written to a file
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

		// The NodeID is in a comment, so that the whole output is a valid identity.
		answer := identityAnswer{API: client.Version, Identity: id.Text(), ID: id.ID()}
		text := fmt.Sprintf("# NodeID %s\n%s\n", id.ID(), id.Text())
		if len(args) == 1 {
			if err := identity.CreateFile(args[0], []byte(text)); err != nil {
				return err
			}
			answer.Identity, text = "", fmt.Sprintf("NodeID %s\n", id.ID())
		}

		if *asJSON {
			return a.printJSON(answer)
		}
		_, err = fmt.Fprint(a.out, text)
		return err
	}
	return c
}
