package main

import (
	"github.com/spf13/cobra"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/view"
	"github.com/serialspan/serialspan/registry/naming"
)

func (a *app) esphomeCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "esphome",
		Short: "Show connection details for Home Assistant, Z-Wave JS and ZHA",
		Long: "esphome lists the devices this host offers to Home Assistant, with their addresses and the encryption key. Each " +
			"appears in Home Assistant as an ESPHome device. Offer a device with \"serialspan attach NAME --esphome\", or with " +
			"esphome.devices in the configuration. With --json, the output also includes each device's entities and mDNS announcements.",
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) > 0 {
				return wrongUsage("esphome takes no arguments; to offer %s, run: serialspan attach %s --esphome", args[0], naming.ShellWord(args[0]))
			}
			return nil
		},
		ValidArgsFunction: cobra.NoFileCompletions,
	}

	asJSON := jsonFlag(c)
	c.RunE = func(c *cobra.Command, _ []string) error {
		answer, err := a.client().ESPHome(c.Context())
		if err != nil {
			return err
		}
		return printAnswer(a, *asJSON, answer, view.ESPHome)
	}

	return c
}
