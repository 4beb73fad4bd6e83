package main

import (
	"cmp"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/serialspan/serialspan/bridge/capture"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/view"
)

func (a *app) historyCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "history NAME[@NODE]",
		Short: "Show a device's earlier traffic",
		Long: "history prints what a device sent (<), and marks any gaps. What it received (>) may include passwords, so that is kept only " +
			"for a Modbus bus or radio stick. Times use this host's clock. To enable it, run " +
			"\"serialspan publish NAME --history 1MB\" on the device's host, or add \"history: 1MB\" to the device's rule. The history " +
			"is kept in memory on that host. With --keep-history or \"keep_history: true\", the device's output survives a restart.\n\n" +
			"--text prints only the device's output as a terminal would show it, without control sequences or overwritten text. With " +
			"--follow, each line appears once it is complete.",
		Args: oneArg("NAME, NAME@NODE or LABEL=VALUE,..."),
	}

	var ago view.SinceFlag
	c.Flags().Var(&ago, "since", view.SinceUsage)
	follow := c.Flags().BoolP("follow", "f", false, "keep printing new data until Ctrl-C")
	hex := c.Flags().Bool("hex", false, "print bytes in hexadecimal and as text")
	text := c.Flags().Bool("text", false, "print the device's output as plain text, with a timestamp on each line")

	c.RunE = func(c *cobra.Command, args []string) (err error) {
		if *hex && *text {
			return wrongUsage("history: --hex and --text cannot be used together; choose one")
		}

		history, err := a.client().OpenHistory(c.Context(), args[0], time.Duration(ago))
		if err != nil {
			return view.Reason(args[0], err)
		}

		timeOf := func(at time.Duration) string { return history.Began().Add(at).Format(time.StampMilli) }
		show := view.Records(a.out, *hex, func(e capture.Event) string { return timeOf(e.At) })
		if *text {
			transcript := view.NewTranscript(a.out, timeOf)
			defer func() { err = cmp.Or(err, transcript.Flush()) }()
			show = transcript.Show
		}

		return view.ReadAlong(c.Context(), history, func(e capture.Event) error {
			if e.Kind == capture.Live && !*follow {
				return io.EOF
			}
			return show(e)
		})
	}

	return a.complete(c, deviceNames)
}
