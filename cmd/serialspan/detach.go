package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/view"
	"github.com/serialspan/serialspan/registry/naming"
)

func (a *app) detachCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "detach PATH|ADDRESS|NAME|ID",
		Short: "Remove an attachment by its link, address, device or ID",
		Long: "detach removes an attachment. Attachments created with \"serialspan attach\" are removed permanently. Those defined " +
			"in the configuration file return when their entry changes or the agent restarts.",
		Args: oneArg("the link, address, device or ID of an attachment"),
	}

	asJSON := jsonFlag(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		attachment, err := a.client().Detach(c.Context(), args[0])
		if err != nil {
			return err
		}

		if *asJSON {
			return a.printJSON(client.AttachmentAnswer{API: client.Version, Attachment: attachment})
		}
		result, note := view.Detached(attachment)
		fmt.Fprintln(a.out, naming.Printable(result))
		if note != "" {
			a.note("%s", note)
		}
		return nil
	}

	return a.complete(c, attachmentPlaces)
}
