package main

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/output"
	"github.com/serialspan/serialspan/registry/naming"
)

func (a *app) inviteCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "invite",
		Short: "Create an invitation token for adding another host",
		Long: "invite prints a command to run on the host you want to add to the cluster. The command includes an invitation token, " +
			"which can be used once and expires after 15 minutes or when this agent stops. The token contains this host's " +
			"addresses and a one-time key, which the new host exchanges for the cluster secret.",
		Args: cobra.NoArgs, ValidArgsFunction: cobra.NoFileCompletions,
	}

	asJSON := jsonFlag(c)
	c.RunE = func(c *cobra.Command, _ []string) error {
		invitation, err := a.client().Invite(c.Context())
		if err != nil {
			return err
		}
		if *asJSON {
			return a.printJSON(client.InvitationAnswer{API: client.Version, Invitation: invitation})
		}

		p := output.NewPage(a.out)
		p.Say("run this as root on the other host within %d minutes:", int(time.Duration(invitation.Lifetime).Minutes()))
		if invitation.Via == "" {
			fmt.Fprintf(&p.Out, "\n  serialspan join %s\n\n", naming.ShellWord(invitation.Code))
		} else {
			fmt.Fprintf(&p.Out, "\n  serialspan join %s --via %s\n\n", naming.ShellWord(invitation.Code), naming.ShellWord(invitation.Via))
		}

		if !invitation.Public {
			p.Say("This host has no known public IPv4 address. " +
				"If the other host is on a different network, add this host's cloud, port forward or VPN address:")
			// The token is printed only once, because scripts search the output for it.
			fmt.Fprint(&p.Out, "\n  serialspan join TOKEN --via HOST[:PORT]\n\n")
			p.Say("Or run \"serialspan invite\" on a member with a public address. " +
				"If only the other host has one, as a cloud server does, copy the output of \"serialspan secret show\" " +
				"to a file there, with mode 0600, and run this there instead:")
			fmt.Fprint(&p.Out, "\n  serialspan join --secret-file FILE\n")
		}
		for _, note := range invitation.Notes {
			p.Say("%s", note)
		}
		return p.Write(a.out, a.err)
	}

	return c
}
