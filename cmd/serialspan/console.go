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
		Long: "console connects this terminal to a device. It needs --take if somebody else uses the " +
			"device; \"serialspan monitor\" only shows the bytes. The keys are those of picocom:\n\n" + console.Keys +
			"\n--escape replaces Ctrl-A, which screen uses too. If the new key is also that of a command, Ctrl-A " +
			"becomes the key of that command.\n\n" +
			"--imap and --omap take one or more of picocom's names, with commas between them:\n\n" + console.Mappings +
			"\nThe delays are for a device that loses characters of a paste. Ctrl-C discards what still waits for them.\n\n" +
			"While the device is away, console waits for it and discards what you type. The device then gets your " +
			"line settings, DTR and RTS again.\n\n" +
			"If the input is a pipe, console sends every byte, and fails if the device stays away. After the end of the " +
			"pipe it waits until the device has sent nothing for the --linger time.",
		Args: oneArg("NAME, NAME@NODE or LABEL=VALUE,..."),
	}
	config := console.Config{Streams: a.streams()}
	c.Flags().BoolVar(&config.Take, "take", false, "take the device from whoever uses it now")
	c.Flags().BoolVar(&config.Echo, "echo", false, "show what you type, for devices that do not echo")
	c.Flags().DurationVar(&config.Linger, "linger", time.Second, "idle timeout after the end of a pipe: how long the device must be silent")
	c.Flags().StringVar(&config.Log, "log", "", "also append what the device sends to this `file`; a new one gets mode 0600")
	c.Flags().BoolVar(&config.Timestamps, "timestamps", false, "begin each line with the time of this host, also in the log, which then marks gaps too")
	c.Flags().Var(&config.Escape, "escape", "the key that begins a command, such as ctrl-t")
	c.Flags().Var(&config.InputMap, "imap", "map what the device sends, but not in the log; lfcrlf mends lines that form stairs")
	c.Flags().Var(&config.OutputMap, "omap", "map what you type; crcrlf makes Enter send CR LF")
	c.Flags().DurationVar(&config.CharDelay, "char-delay", 0, "pause between the characters that it sends, such as 5ms")
	c.Flags().DurationVar(&config.LineDelay, "line-delay", 0, "pause between the lines that it sends, such as 200ms")
	c.RunE = func(c *cobra.Command, args []string) error {
		if config.CharDelay < 0 || config.LineDelay < 0 {
			return wrongUsage("--char-delay and --line-delay cannot be negative; write a time such as 5ms")
		}
		return console.Run(c.Context(), a.client(), args[0], config)
	}
	return a.complete(c, deviceNames)
}
