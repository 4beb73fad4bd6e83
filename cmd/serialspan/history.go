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
		Short: "Show what a device sent and received earlier",
		Long: "history prints what a device sent (<) and received (>), with the times on the clock of this host, and " +
			"marks where bytes are missing. The host of the device keeps this in memory after \"serialspan publish NAME --history 1MB\" " +
			"there, or with \"history: 1MB\" in the device's rule. With --keep-history or \"keep_history: true\", what the device sent survives a restart.\n\n" +
			"--text prints only what the device sent, as a console showed it: without control sequences, and without " +
			"text that the device has overwritten. With --follow, a line appears when it ends.",
		Args: oneArg("NAME, NAME@NODE or LABEL=VALUE,..."),
	}
	var ago view.SinceFlag
	c.Flags().Var(&ago, "since", view.SinceUsage)
	follow := c.Flags().BoolP("follow", "f", false, "then show what happens from now on, until Ctrl-C")
	hex := c.Flags().Bool("hex", false, "print bytes in hexadecimal and as text")
	text := c.Flags().Bool("text", false, "print the device's text as a console showed it, with a time on each line")
	c.RunE = func(c *cobra.Command, args []string) (err error) {
		if *hex && *text {
			return wrongUsage("history: --hex and --text are two ways to print it; give one of them")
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
