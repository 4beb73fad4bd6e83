package main

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/consumer/attachments"
	"github.com/serialspan/serialspan/registry/naming"
)

func (a *app) attachCommand() *cobra.Command {
	var spec client.AttachmentSpec
	c := &cobra.Command{
		Short: "Give a device to applications on this host, as a PTY, USB tty, TCP port or UNIX socket",
		Args: func(c *cobra.Command, args []string) error {
			if len(args) == 2 && spec.USB.Link == client.UsualLink && strings.Contains(args[1], "/") {
				return wrongUsage("attach %q: write the link of --usb with =, as in --usb=%s", args[0], naming.ShellWord(args[1]))
			}
			return oneArg("NAME, NAME@NODE or LABEL=VALUE,...")(c, args)
		},
	}
	flags := c.Flags()
	var places []string
	for _, kind := range client.AttachmentKinds() {
		name := string(kind.Kind)
		flags.StringVar(kind.Where(&spec), name, "", kind.Usage)
		value := " " + strings.Split(kind.Usage, "`")[1]
		if kind.Kind == client.KindUSB {
			flags.Lookup(name).NoOptDefVal, value = client.UsualLink, "[=PATH]"
		}
		places = append(places, "--"+name+value)
	}
	c.Use = "attach NAME[@NODE] [" + strings.Join(places, " | ") + "]"
	c.Long = "attach gives a device to the applications of this host, now and after each restart. Without --pty, --usb, --tcp, " +
		"--rfc2217, --unix or --modbus it makes a PTY, and a link to it in the first folder of control.link_dirs. The group that " +
		"may use the serial ports of this host, such as dialout, may use it too. On Windows and macOS it makes an RFC 2217 " +
		"port on 127.0.0.1 instead, and prints its URL. Run attach again to change its options; a flag with an empty value, " +
		"or --read-only=false, drops one, except --from and --mode. After a rename of the device, run attach with the new name and the old path or address."
	var file client.File
	flags.TextVar(&file.Mode, "mode", client.FileMode(0), "permissions of PATH in `octal` (default: 0660 with the group of serial ports, such as dialout)")
	flags.StringVar(&file.Group, "group", "", "group of PATH, `name` or number")
	optionFlags(c, &spec)
	from := flags.StringSlice("from", nil, "only these IP `addresses` and prefixes may connect, such as 192.168.1.0/24,10.0.0.7 (default: all)")
	take := flags.Bool("take", false, "take the device from whoever uses it now")
	asJSON := jsonFlag(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		spec = spec.Canonical()
		spec.Device, spec.Take = args[0], takeOf(*take)
		if spec.From = client.Sources(strings.Join(*from, ",")); spec.From == "" && flags.Changed("from") {
			return wrongUsage("attach %q: --from is empty; name the addresses that may connect, or leave it out; to allow all again, detach first", args[0])
		}
		usual := !spec.HasPlace() // then the agent chooses the place
		if err := applyFileFlags(&spec, file); err != nil {
			return err
		}
		if err := spec.Err(); err != nil && !usual {
			return err
		}
		attachment, err := attachAsSaid(c, a.client(), spec)
		if err != nil {
			return err
		}
		if spec.Ephemeral && (attachment.Origin == client.OriginCommand || attachment.Origin == client.OriginFile) {
			defer a.note("--ephemeral has no effect, since this attachment exists already and is kept over restarts; to remove it: serialspan detach %s", naming.ShellWord(attachment.Where))
		}
		found, missing := a.client().Resolve(c.Context(), args[0])
		if text := attachments.ModbusProblem(spec, found.Device.Device, found.Device.Node); missing == nil && text != "" {
			defer a.note("%s", text) // after the answer, also in JSON
		}
		if *asJSON {
			return a.printJSON(client.AttachmentAnswer{API: client.Version, Attachment: attachment})
		}
		a.printAttached(attachment, usual, missing)
		if attachment.Error != "" {
			a.note("%s", attachment.Error)
		} else if missing != nil {
			a.note("%v; the attachment waits for it. To remove the attachment: serialspan detach %s", missing, naming.ShellWord(attachment.Where))
		}
		return nil
	}
	return a.complete(c, deviceNames)
}

// applyFileFlags gives the path of an attachment the values of --mode and --group, and makes it absolute.
func applyFileFlags(spec *client.AttachmentSpec, file client.File) error {
	switch f := spec.File(); {
	case !spec.HasPlace():
		spec.PTY = file
	case f != nil && spec.USB.Link == client.UsualLink:
		f.Mode, f.Group = file.Mode, file.Group
	case f != nil:
		link, err := filepath.Abs(f.Link)
		if err != nil {
			return fmt.Errorf("attach %q: %w", spec.Device, err)
		}
		f.Link, f.Mode, f.Group = link, file.Mode, file.Group
	case file != (client.File{}):
		return wrongUsage("attach %q: --mode and --group need --pty, --usb or --unix", spec.Device)
	}
	return nil
}

// attachAsSaid makes or changes an attachment. A spec can't tell a flag of c with an empty value from a
// missing one, so the keys of such flags go into its Reset.
func attachAsSaid(c *cobra.Command, agent *client.Client, spec client.AttachmentSpec) (client.Attachment, error) {
	isEmpty := func(f *pflag.Flag) bool { return f.Changed && f.Value.String() == f.DefValue }
	keys := slices.DeleteFunc(client.ResettableKeys(), func(key string) bool { return !isEmpty(c.Flags().Lookup(strings.ReplaceAll(key, "_", "-"))) })
	if len(keys) > 0 {
		all, err := agent.Attachments(c.Context())
		if err != nil {
			return client.Attachment{}, err
		}
		// A new attachment needs no Reset, which an older agent would refuse.
		if slices.ContainsFunc(all, func(at client.Attachment) bool { return at.Device == spec.Device || at.Where == spec.Where() }) {
			spec.Reset = strings.Join(keys, ",")
		}
	}
	return agent.Attach(c.Context(), spec)
}

// printAttached says where applications find the device. usual: the agent has chosen the place. missing is
// why the device cannot be found.
func (a *app) printAttached(at client.Attachment, usual bool, missing error) {
	if usual && at.Kind == client.KindRFC2217 {
		fmt.Fprintf(a.out, "attached %s at rfc2217://%s\n", naming.Printable(at.Device), naming.Printable(at.Where))
		a.note("give that URL to your program as its serial port. Every user of this host can reach it")
		return
	}
	fmt.Fprintf(a.out, "attached %s at %s\n", naming.Printable(at.Device), naming.Printable(at.Where))
	if usual && missing == nil {
		a.note("for an application in a container, mount %s and /dev/pts into the container", filepath.Dir(at.Where))
	}
}

// optionFlags adds the flags that each set one field of spec.
func optionFlags(c *cobra.Command, spec *client.AttachmentSpec) {
	flags := c.Flags()
	flags.BoolVar(&spec.Expose, "expose", false, "allow an address that other hosts can reach")
	flags.TextVar(&spec.Line, "line", line.Settings{}, "line `settings` at the start, such as 9600e71; the data bits and parity of a PTY stay as set here")
	flags.StringVar((*string)(&spec.Busy), "busy", "", "`policy` for a second client; kick: it replaces the first client (default); refuse: it is disconnected; wait: it waits until the first one leaves; share: all clients use the device together")
	flags.IntVar(&spec.MaxClients, "max-clients", 0, fmt.Sprintf("with --busy share or --modbus: the greatest `number` of clients (default: %d)", client.DefaultMaxClients))
	flags.BoolVar(&spec.ReadOnly, "read-only", false, "discard what applications write and set, and take the device from nobody")
	flags.TextVar(&spec.Gather, "gather", client.Duration(0), "hand a reply over in one piece, after this `time` of silence, such as 5ms")
	flags.TextVar(&spec.AnswerWithin, "answer-within", client.Duration(0), "for a Modbus bus: drop an answer after this `time`, a little below the program's timeout (default: 900ms for RTU without a PTY, else by the bus)")
	flags.StringVar((*string)(&spec.Assist), "assist", "", "answer the program on this host, so that short outages do no harm; `protocol` is zwave or zigbee")
	flags.BoolVar(&spec.Ephemeral, "ephemeral", false, "remove the attachment when the agent stops (default: keep it)")
}

func takeOf(force bool) client.Take {
	if force {
		return client.TakeForce
	}
	return client.TakeNormal
}
