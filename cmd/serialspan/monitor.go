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
		Short: "Show the bytes of a device while others use it",
		Long: "monitor prints what a device sends (<) and receives (>), and between that changes of line settings and " +
			"modem lines, gaps, and who uses the device. Each line begins with the seconds since monitor started, on " +
			"the clock of the device's host. monitor neither changes nor delays anything: if it is too slow to read " +
			"some bytes, they become a gap. On a Modbus bus (protocol: modbus), a line after each frame decodes it. " +
			"Ctrl-C ends it.",
		Args: oneArg("NAME, NAME@NODE or LABEL=VALUE,..."),
	}
	hex := c.Flags().Bool("hex", false, "print bytes in hexadecimal and as text")
	file := c.Flags().String("capture", "", "also write a new pcap `file`, for Wireshark")
	c.RunE = func(c *cobra.Command, args []string) (err error) {
		show := view.Records(a.out, *hex, view.SinceBegin)
		if *file != "" {
			f, err := system.CreatePrivate(*file)
			if errors.Is(err, os.ErrExist) {
				return client.Errorf(client.Exists, "name another file, or remove it", "write capture: %s exists", *file)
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
