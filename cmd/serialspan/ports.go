package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/owner"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/settings"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/view"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/configs/profiles"
	"github.com/serialspan/serialspan/mesh/spelling"
	"github.com/serialspan/serialspan/registry/naming"
)

func (a *app) portsCommand() *cobra.Command {
	c := listing[client.PortsAnswer]{
		use: "ports", short: "List the serial ports of this host, and why one is not published", list: client.ListPorts,
		get: func(ctx context.Context, c *client.Client) (client.PortsAnswer, error) {
			ports, err := c.Ports(ctx)
			answer := client.PortsAnswer{API: client.Version, Ports: ports}
			if errors.Is(err, client.ErrNoAgent) || errors.Is(err, client.Refused) {
				answer.Unasked = err.Error()
				answer.Ports, err = localPorts(configOrDefault(a))
			} else if err == nil {
				var failure error
				if answer.Gateways, failure = c.Gateways(ctx); failure != nil {
					a.note("gateways on the network are not listed: %v", failure)
				}
			}
			return answer, err
		},
		print: view.Ports,
	}.command(a)
	c.Long = "ports lists every serial port of this host: its name in the cluster, who has it open, and what it is. If a " +
		"port is not published or cannot be used, it says why, and what to do. For a published port it shows whether each setting comes from " +
		"a command, a rule, a profile or the default, and which keys limit who may open it. It opens no port. Without a running agent it " +
		"only shows the ports and who has them open.\n\n" +
		"It also lists the gateways that announce themselves by mDNS, unless mesh.lan is off or --watch is given. None of " +
		"them is published until you publish it."
	return c
}

// configOrDefault returns the default configuration if this user cannot load the host's.
func configOrDefault(a *app) configs.Config {
	defer a.mustCleanUp.Store(a.mustCleanUp.Swap(false)) // the file may be a named pipe
	config, err := configs.Load(a.configPath)
	if err != nil {
		return configs.Default()
	}
	return config
}

// localPorts lists the ports without asking the agent, but with its bus numbers, which rules must use.
func localPorts(config configs.Config) ([]client.SerialPort, error) {
	known, err := profiles.Embedded()
	if err != nil {
		return nil, err
	}
	return publish.LocalPortsWith(publish.Config{Policy: profile.Policy{Profiles: known}, USBBuses: owner.StoredUSBBuses(config.Node.StateDir)})
}

func (a *app) publishCommand() *cobra.Command {
	var request client.PublishRequest
	c := &cobra.Command{
		Use:   "publish PORT|URL",
		Short: "Publish a serial port of this host or a gateway, or change its settings",
		Long: "publish gives a serial port of this host to the cluster, now and after each restart. PORT is a path, " +
			"the name of a tty such as ttyUSB0, or the name of a device. The name belongs to the hardware: it stays " +
			"the same at any USB port, and whatever number the tty has. Only a stick without a serial number is " +
			"recognised by its USB port. Run publish again to add or change options. To drop one, unpublish the port first. " +
			"The options override the same keys of the port's rule. Only the configuration says who may open the device.\n\n" +
			"URL is the address of a device behind a gateway: tcp://HOST:PORT for raw bytes, rfc2217://HOST:PORT, or " +
			"unix:PATH. modbus://HOST:PORT is a Modbus TCP server, such as an inverter, which all programs then share. The agent stays connected to it. Only rfc2217:// takes --line, and tcp:// with --protocol modbus.\n\n" +
			"To give the name of a broken stick to its replacement: publish PORT --name NAME. The options and the restrictions " +
			"of the unplugged stick pass with the name.\n\n" +
			"\"serialspan ports\" lists the ports. It also prints the rules with which the configuration publishes the " +
			"same.",
		Args: oneArg("a serial port"),
	}
	publishFlags(c, &request)
	asJSON := jsonFlag(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		if err := refuseEmptyOptions(c, args[0]); err != nil {
			return err
		}
		request.Port = args[0]
		request.Protocol, request.Busy = profile.Protocol(spelling.Word(string(request.Protocol))), profile.Busy(spelling.Word(string(request.Busy)))
		port, err := a.client().Publish(c.Context(), request)
		if err != nil {
			return err
		}
		if port.Device != "" && strings.EqualFold(request.Kind, "modbus") && port.Settings.Protocol.Value == "" {
			a.note("--kind modbus is only a label, and makes no Modbus bus; for a bus that programs share, run: serialspan publish %s --protocol modbus", naming.ShellWord(port.Device))
		}
		defer noteChanges(a, port)
		if *asJSON {
			return a.printJSON(client.PortAnswer{API: client.Version, SerialPort: port})
		}
		if port.Device == "" {
			return client.Errorf(client.Failed, port.Next, "publish %s: %s", port.Path, port.Why)
		}
		fmt.Fprintf(a.out, "published %s as %s\n", naming.Printable(port.Path), naming.Printable(port.Device))
		if port.Why != "" {
			a.note("%s", view.WhyAndNext(port))
		}
		for key, s := range port.Settings.All() {
			if s.Overrides != "" {
				a.note("%s is %s, but the port's rule says %s; \"serialspan status\" reports that until you change one of them", key, s.Value, s.Overrides)
			}
		}
		if request.History > 0 {
			a.warnOfHistories(c.Context())
		}
		return nil
	}
	return a.complete(c, serialPorts)
}

// noteChanges says what else publish or unpublish has changed.
func noteChanges(a *app, port client.SerialPort) {
	changes := port.Changes
	if changes.OldName != "" && port.Device != "" {
		a.note("renamed %s to %s; attachments of %[1]s on any host wait until you attach %[2]s there", changes.OldName, port.Device)
	}
	if changes.Sessions != "" {
		a.note("this has ended the sessions of %s on: %s", changes.OldName, changes.Sessions)
	}
	if changes.Replaced {
		a.note("it replaces the unplugged stick of that name, and has its options and restrictions; \"serialspan ports\" shows them")
	}
	switch {
	case changes.HistoryDeleted && changes.Replaced:
		a.note("the history of the unplugged stick is deleted")
	case changes.HistoryDeleted:
		a.note("the history of %s is deleted", cmp.Or(changes.OldName, port.Device))
	}
}

// warnOfHistories warns if the histories of all published ports need more memory than the service has.
func (a *app) warnOfHistories(ctx context.Context) {
	ports, _ := a.client().Ports(ctx) // none after an error, and the port is published all the same
	var total int64
	for _, port := range ports {
		bytes, _ := spelling.Size(port.Settings.History.Value)
		total += int64(bytes)
	}
	if text := settings.HistoryWarning(ctx, total); text != "" {
		a.note("%s", text)
	}
}

// publishFlags adds the flags that each set one field of request.
func publishFlags(c *cobra.Command, request *client.PublishRequest) {
	flags := c.Flags()
	flags.StringVar(&request.Name, "name", "", "`name` of the device (default: as the configuration says, else NODE-KIND)")
	flags.StringVar(&request.Kind, "kind", "", "`kind` of device: zwave, zigbee, thread, board, modem or serial")
	flags.TextVar(&request.Line, "line", line.Settings{}, "line `settings`, such as 9600e71")
	flags.StringVar(&request.Profile, "profile", "", "`name` of the profile that supplies the other settings, such as printer, or none (default: the device's)")
	flags.StringVar((*string)(&request.Protocol), "protocol", "", "`modbus` makes the device a Modbus RTU bus, which all programs share")
	flags.StringVar((*string)(&request.Busy), "busy", "", "`policy` for a second program; kick: it replaces the first one; refuse: it gets an error; wait: it waits for the first one; share: both use the device")
	flags.TextVar(&request.Hold, "hold", client.Duration(0), "keep the device for a program whose connection broke, for this `time`, such as 2m")
	flags.TextVar((*configs.Size)(&request.History), "history", configs.Size(0), "keep this `size` of the newest bytes for \"serialspan history\", such as 1MB")
	flags.BoolVar(&request.KeepHistory, "keep-history", false, "store what the device sent, so that the history survives a restart")
	flags.TextVar(&request.Expect, "expect", client.Duration(0), "report the device in \"serialspan status\" if it sends nothing for this `time`, such as 30s")
	flags.BoolVar(&request.Standby, "standby", false, "for a gateway that several hosts publish with the same --name: one of them dials, and the others stand by to take over")
	for name, words := range map[string][]cobra.Completion{
		"kind": {"zwave", "zigbee", "thread", "board", "modem", "serial"}, "protocol": {"modbus"}, "busy": {"kick", "refuse", "wait", "share"},
	} {
		_ = c.RegisterFlagCompletionFunc(name, cobra.FixedCompletions(words, cobra.ShellCompDirectiveNoFileComp))
	}
}

// refuseEmptyOptions refuses a flag such as --keep-history=false. It would leave the setting as it is.
func refuseEmptyOptions(c *cobra.Command, port string) error {
	for _, name := range []string{"profile", "protocol", "busy", "hold", "keep-history", "expect", "standby"} {
		if f := c.Flags().Lookup(name); f.Changed && f.Value.String() == f.DefValue {
			return wrongUsage("publish %q: --%s cannot turn the setting off; leave it out, and to drop what an earlier publish has set, first run: serialspan unpublish %s", port, name, naming.ShellWord(port))
		}
	}
	return nil
}

func (a *app) unpublishCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "unpublish NAME|PORT",
		Short: "Stop publishing a serial port of this host",
		Long: "unpublish keeps a serial port to this host, until you publish it again. It works for ports that " +
			"\"serialspan publish\" published, and for sticks that SerialSpan publishes by itself. \"serialspan " +
			"status\" then no longer mentions the port. If a rule of the configuration publishes the port, change the " +
			"rule. An unplugged stick of a rule is only forgotten: the rule publishes it again if it comes back. " +
			"The options of publish are dropped, and a history is deleted.",
		Args: oneArg("a device of this host, or its port"),
	}
	asJSON := jsonFlag(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		port, err := a.client().Unpublish(c.Context(), args[0])
		if err != nil {
			return err
		}
		defer noteChanges(a, port)
		if *asJSON {
			return a.printJSON(client.PortAnswer{API: client.Version, SerialPort: port})
		}
		if port.Device != "" {
			fmt.Fprintf(a.out, "%s is published as %s again, by %s\n", naming.Printable(port.Path), naming.Printable(port.Device), naming.Printable(port.By))
			return nil
		}
		fmt.Fprintf(a.out, "unpublished %s\n", naming.Printable(port.Path))
		a.note("attachments of this device wait until you run \"serialspan publish %s\"", naming.ShellWord(port.ShortPath()))
		return nil
	}
	return a.complete(c, serialPorts)
}
