package main

import (
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/output"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/view"
)

func (a *app) eventsCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "events [NAME[@NODE]]",
		Short: "Show what happened to programs, devices and hosts",
		Long: "events shows this host's event log, which persists across restarts: outages, hang-ups, takeovers, data loss, " +
			"problems, and hosts and devices appearing or disappearing. With NAME, it merges the events for that device from this " +
			"host and the device's host. All times use this host's clock.",
		Args: cobra.MaximumNArgs(1),
	}

	asJSON := jsonFlag(c)
	follow := c.Flags().BoolP("follow", "f", false, "keep printing this host's new events until Ctrl-C; with --json, one object per line")
	var ago view.SinceFlag
	c.Flags().Var(&ago, "since", view.SinceUsage)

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

			answer.Events = eventsSince(answer.Events, ago)
			if *asJSON {
				return a.printJSON(answer)
			}
			if len(answer.Events) == 0 && answer.Note == "" {
				answer.Note = "no events in that period"
			}
			return a.printEvents(answer)
		}

		return a.client().FollowEvents(c.Context(), device, func(line []byte) error {
			var answer client.EventsAnswer
			err := json.Unmarshal(line, &answer)
			if err != nil {
				return fmt.Errorf("read agent response: %w", err)
			}

			if ago > 0 { // only the first response contains old events
				answer.Events = eventsSince(answer.Events, ago)
				ago = 0
				line, _ = json.Marshal(answer) // cannot fail: the value was just decoded from JSON
			}

			if !*asJSON {
				return a.printEvents(answer)
			}
			_, err = fmt.Fprintf(output.Escaping(a.out), "%s\n", line)
			return err
		})
	}

	return a.complete(c, deviceNames)
}

// eventsSince removes the events that are older than ago. If the exact age of an event is unknown, its minimum
// age is used. An ago of 0 keeps all events.
func eventsSince(events []client.Event, ago view.SinceFlag) []client.Event {
	return slices.DeleteFunc(events, func(e client.Event) bool { return ago > 0 && e.Ago > client.Seconds(ago) })
}

func (a *app) printEvents(answer client.EventsAnswer) error {
	p := output.NewPage(a.out)
	view.Events(p, answer, time.Now())
	return p.Write(a.out, a.err)
}
