package main

import (
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/serialspan/serialspan/bridge/capture"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/view"
)

func (a *app) historyCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "history NAME[@NODE]",
		Short: "Show what a device sent and received earlier",
		Long: "history prints what a device sent (<) and received (>), with the times on the clock of this host, and " +
			"marks where bytes are missing. The host of the device keeps this in memory if the device's rule there " +
			"has the key history, such as \"history: 1MB\".",
		Args: oneArg("NAME, NAME@NODE or LABEL=VALUE,..."),
	}
	since := c.Flags().Duration("since", 0, "begin this long ago, such as 10m (default: show everything)")
	follow := c.Flags().BoolP("follow", "f", false, "then show what happens from now on, until Ctrl-C")
	hex := c.Flags().Bool("hex", false, "print bytes in hexadecimal and as text")
	c.RunE = func(c *cobra.Command, args []string) error {
		history, err := a.client().OpenHistory(c.Context(), args[0], *since)
		if err != nil {
			return err
		}
		show := view.Records(a.out, *hex, func(e capture.Event) string { return history.Began().Add(e.At).Format(time.StampMilli) })
		return view.ReadAlong(c.Context(), history, func(e capture.Event) error {
			if e.Kind == capture.Live && !*follow {
				return io.EOF
			}
			return show(e)
		})
	}
	return a.complete(c, deviceNames)
}
