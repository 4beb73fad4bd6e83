package main

import (
	"encoding/json"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/output"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/view"
)

func (a *app) eventsCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "events [NAME[@NODE]]",
		Short: "Show what happened to hosts and devices",
		Long: "events shows what the agent of this host has seen since it started: hosts that came and went, " +
			"devices that were unplugged, moved or taken, bytes that were lost. With NAME it shows what the agent of " +
			"the device's host has seen of that device.",
		Args: cobra.MaximumNArgs(1),
	}
	asJSON := jsonFlag(c)
	follow := c.Flags().BoolP("follow", "f", false, "then show what happens from now on, until Ctrl-C; with --json one object per line")
	c.RunE = func(c *cobra.Command, args []string) error {
		device := ""
		if len(args) > 0 {
			device = args[0]
		}
		if !*follow {
			answer, err := a.client().Events(c.Context(), device)
			if err != nil {
				return err
			}
			if *asJSON {
				return a.printJSON(answer)
			}
			return a.printEvents(answer.Events)
		}
		return a.client().FollowEvents(c.Context(), device, func(line []byte) error {
			if *asJSON {
				_, err := fmt.Fprintf(output.Escaping(a.out), "%s\n", line)
				return err
			}
			var answer client.EventsAnswer
			if err := json.Unmarshal(line, &answer); err != nil {
				return fmt.Errorf("read answer of the agent: %w", err)
			}
			return a.printEvents(answer.Events)
		})
	}
	return a.complete(c, deviceNames)
}

func (a *app) printEvents(events []client.Event) error {
	p := output.NewPage(a.out)
	view.Events(p, events)
	return p.Write(a.out, a.err)
}
