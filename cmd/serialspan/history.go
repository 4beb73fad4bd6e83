package main

import (
	"bytes"
	"context"
	"io"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/serialspan/serialspan/bridge/capture"
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/terminal"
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

const (
	// pastShown is how many earlier bytes a console shows at its start: about a screen.
	pastShown = 2000
	// pastSince is the greatest age of these bytes, pastTimeout how long to wait for them.
	pastSince, pastTimeout = 24 * time.Hour, 2 * time.Second
)

// past returns the last lines that a device sent. It returns nil if the device has no
// history, or if the input is no terminal.
func (a *app) past(ctx context.Context, agent *client.Client, device string) []byte {
	if f, ok := a.in.(*os.File); !ok || !terminal.Is(f) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, pastTimeout)
	defer cancel()
	found, err := agent.Resolve(ctx, device)
	if err != nil || !slices.Contains(found.Device.Capabilities, session.CapabilityHistory) {
		return nil // the open reports errors
	}
	history, err := agent.OpenHistory(ctx, device, pastSince)
	if err != nil {
		return nil
	}
	var last []byte
	err = view.ReadAlong(ctx, history, func(e capture.Event) error {
		if e.Kind == capture.Live {
			return io.EOF
		}
		if e.Kind == capture.FromDevice {
			last = append(last, e.Data...)
			last = last[max(0, len(last)-pastShown):]
		}
		return nil
	})
	if i := bytes.IndexByte(last, '\n'); i >= 0 && len(last) == pastShown {
		last = last[i+1:]
	}
	if err != nil {
		return nil
	}
	return bytes.TrimRight(last, "\r\n")
}
