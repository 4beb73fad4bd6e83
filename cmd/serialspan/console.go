package main

import (
	"time"

	"github.com/spf13/cobra"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/console"
)

func (a *app) consoleCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "console NAME[@NODE]",
		Short: "Open a device in this terminal; Ctrl-A Ctrl-X quits",
		Long: "console connects this terminal to a device. If the device is in use, wait for it with --wait, take it over with --take, or watch its traffic " +
			"with \"serialspan monitor\". It has these key bindings, modelled on picocom:\n\n" + console.Keys +
			"\nUse --escape to replace Ctrl-A, for example inside screen. If the new key is already bound to a command, that " +
			"command moves to Ctrl-A.\n\n" +
			"--imap and --omap take a comma-separated list of picocom mappings:\n\n" + console.Mappings +
			"\nUse --char-delay or --line-delay if the device drops characters when you paste. Ctrl-C discards any input that is still queued.\n\n" +
			"If the connection breaks, what you type waits, and is sent late if the connection returns within the hold time, unless it is " +
			"older than max_stale. After the hold time, or while the device is unplugged, console waits and discards what you type. When " +
			"the device returns, your line settings, DTR and RTS are restored.\n\n" +
			"If the input is a pipe, console sends every byte, " +
			"and fails if any is lost or the device remains unavailable. At the end of the input, it waits " +
			"until that is delivered, and exits once the device has been idle for the --linger time.",
		Args: oneArg("NAME, NAME@NODE or LABEL=VALUE,..."),
	}

	config := console.Config{Streams: a.streams()}
	c.Flags().BoolVar(&config.Take, "take", false, "take the device from its current user")
	c.Flags().BoolVar(&config.Wait, "wait", false, waitUsage)
	c.Flags().BoolVar(&config.Echo, "echo", false, "show what you type, for devices that do not echo")
	c.Flags().DurationVar(&config.Linger, "linger", time.Second, "after piped input is delivered, exit once the device has been idle this long")
	c.Flags().StringVar(&config.Log, "log", "", "also append the device's output to this `file` (created with mode 0600)")
	c.Flags().BoolVar(&config.Timestamps, "timestamps", false, "prefix each line with this host's time, on screen and in the log; also marks gaps in the log")
	c.Flags().Var(&config.Escape, "escape", "escape key for commands, such as ctrl-t")
	c.Flags().Var(&config.InputMap, "imap", "map characters from the device (the log is unaffected); lfcrlf fixes staircase output")
	c.Flags().Var(&config.OutputMap, "omap", "map characters you type; crcrlf makes Enter send CR LF")
	c.Flags().DurationVar(&config.CharDelay, "char-delay", 0, "delay between sent characters, such as 5ms")
	c.Flags().DurationVar(&config.LineDelay, "line-delay", 0, "delay between sent lines, such as 200ms")

	c.RunE = func(c *cobra.Command, args []string) error {
		if config.Take && config.Wait {
			return wrongUsage(takeAndWait)
		}
		if config.CharDelay < 0 || config.LineDelay < 0 {
			return wrongUsage("--char-delay and --line-delay cannot be negative; use a duration such as 5ms")
		}
		return console.Run(c.Context(), a.client(), args[0], config)
	}

	return a.complete(c, deviceNames)
}
