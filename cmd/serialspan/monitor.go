package main

import (
	"errors"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/serialspan/serialspan/bridge/capture"
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/view"
	"github.com/serialspan/serialspan/mesh/system"
)

func (a *app) monitorCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "monitor NAME[@NODE]",
		Short: "Watch a device's traffic while it is in use",
		Long: "monitor prints the data that a device sends (<) and receives (>), along with gaps and changes to its line " +
			"settings, modem lines and users. Each line starts with the seconds since monitor started, as measured by " +
			"the device's host. monitor never alters or delays the traffic: if it cannot keep up, it skips data and " +
			"reports a gap. On a Modbus bus (protocol: modbus), each frame is followed by its decoded form. " +
			"Press Ctrl-C to stop.\n\n" +
			"What a device receives may include passwords, so it is hidden from hosts that may only read, and from all hosts " +
			"if the device has a history. That does not apply to root on the device's host, or to a Modbus bus or radio stick.",
		Args: oneArg("NAME, NAME@NODE or LABEL=VALUE,..."),
	}

	hex := c.Flags().Bool("hex", false, "print the data as a hex dump")
	file := c.Flags().String("capture", "", "also save the traffic to a new pcap `file` for Wireshark")

	c.RunE = func(c *cobra.Command, args []string) (err error) {
		show := view.Records(a.out, *hex, view.SinceBegin)
		if *file != "" {
			f, err := system.CreatePrivate(*file)
			if errors.Is(err, os.ErrExist) {
				return client.Errorf(client.Exists, "choose a different name, or remove the file", "write capture: %s already exists", *file)
			}
			if err != nil {
				return fmt.Errorf("write capture: %w", err)
			}
			defer f.Close()

			write, err := capture.NewWriter(f)
			if err != nil {
				return fmt.Errorf("write capture: %w", err)
			}
			shown := show
			show = func(e capture.Event) error { return errors.Join(write.Write(e), shown(e)) }
		}

		monitor, err := a.client().OpenMonitor(c.Context(), args[0])
		if err != nil {
			if *file != "" {
				os.Remove(*file) // it has nothing but the header
			}
			return view.Reason(args[0], err)
		}
		return view.ReadAlong(c.Context(), monitor, show)
	}

	return a.complete(c, deviceNames)
}
