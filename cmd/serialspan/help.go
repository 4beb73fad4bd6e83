package main

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/output"
	"github.com/serialspan/serialspan/mesh/system"
)

// The help lists the commands in the order in which users need them, which is the order in which they are added.
func init() { cobra.EnableCommandSorting = false }

// addGroup adds commands to root, as a titled section of its help.
func addGroup(root *cobra.Command, title string, commands ...*cobra.Command) {
	root.AddGroup(&cobra.Group{ID: title, Title: title})
	for _, c := range commands {
		c.GroupID = title
	}
	root.AddCommand(commands...)
}

// printHelp prints the help for c, wrapped to the terminal's width.
func (a *app) printHelp(c *cobra.Command, _ []string) {
	p := output.NewPage(a.out)
	p.Columns = min(cmp.Or(p.Columns, output.TextColumns), output.TextColumns)
	for paragraph := range strings.SplitSeq(strings.Trim(cmp.Or(c.Long, c.Short), "\n"), "\n\n") {
		addParagraph(p, paragraph)
		fmt.Fprintln(&p.Out)
	}

	fmt.Fprintln(&p.Out, "Usage")
	if c.Runnable() {
		p.Entry(0, "", "", c.UseLine())
	}
	if c.HasAvailableSubCommands() {
		p.Entry(0, "", "", c.CommandPath()+" COMMAND")
	}
	if len(c.Aliases) > 0 {
		p.Entry(0, "", "", "aliases: "+strings.Join(c.Aliases, ", "))
	}

	if c.HasExample() {
		fmt.Fprintf(&p.Out, "\nExamples\n%s\n", c.Example)
	}

	groups := c.Groups()
	if len(groups) == 0 {
		groups = []*cobra.Group{{Title: "Commands"}}
	}
	for _, g := range groups {
		addCommands(p, c, g)
	}
	addFlags(p, "Options", c.LocalFlags().FlagUsages())

	fmt.Fprintln(&p.Out)
	if c.HasParent() {
		p.Say("Use --config or --socket to select the agent; see \"%s --help\".", c.Root().Name())
	} else {
		p.Say("Run \"%s COMMAND --help\" for more about a command.", c.Name())
	}
	_ = p.Write(a.out, a.err)
}

// addParagraph adds a paragraph to the page, and rewraps it if any line is too long. Otherwise it keeps the
// line breaks, which tables need.
func addParagraph(p *output.Page, text string) {
	for line := range strings.SplitSeq(text, "\n") {
		if utf8.RuneCountInString(line) > output.TextColumns {
			p.Say("%s", strings.ReplaceAll(text, "\n", " "))
			return
		}
	}
	fmt.Fprintln(&p.Out, text)
}

// addCommands adds a section that lists the subcommands of parent in a group.
func addCommands(p *output.Page, parent *cobra.Command, g *cobra.Group) {
	var commands []*cobra.Command
	width := 0
	for _, c := range parent.Commands() {
		if c.GroupID == g.ID && c.IsAvailableCommand() {
			commands = append(commands, c)
			width = max(width, len("  "+c.Name()))
		}
	}
	if len(commands) > 0 {
		fmt.Fprintln(&p.Out, "\n"+g.Title)
	}
	for _, c := range commands {
		p.Entry(width, "  "+c.Name(), "", c.Short)
	}
}

// optionalValue matches pflag's text for a value that may be left out, as in --usb PATH[="auto"].
// Such a value must follow a "=".
var optionalValue = regexp.MustCompile(` (\S+)\[=.*\]$`)

// addFlags adds a section that lists flags. usages is pflag's usage text, in which each line has the form
//
//	"-s, --name value   usage"
func addFlags(p *output.Page, title, usages string) {
	if usages == "" {
		return
	}
	var names, texts []string
	width := 0
	for line := range strings.Lines(usages) {
		const shorthand = len("  -s, ")
		name, text, _ := strings.Cut(line[shorthand:], "   ")
		name = line[:shorthand] + optionalValue.ReplaceAllString(strings.TrimSuffix(name, "[=true|false]"), "[=$1]")
		names = append(names, name)
		texts = append(texts, strings.TrimSpace(text))
		width = max(width, len(name))
	}
	fmt.Fprintln(&p.Out, "\n"+title)
	for i, name := range names {
		p.Entry(width, name, "", texts[i])
	}
}

// withCommandSuggestion adds advice to cobra's "unknown command" error. For a common guess such as "logs", it
// says how to do that task. Otherwise it lists the commands with similar names. It returns other errors
// unchanged.
func withCommandSuggestion(root *cobra.Command, args []string, err error) error {
	at := slices.IndexFunc(args, func(word string) bool {
		return err.Error() == fmt.Sprintf("unknown command %q for %q", word, root.Name())
	})
	if at < 0 {
		return err
	}

	const events = `"serialspan events NAME" shows what happened to a device, and "serialspan bugreport" collects the service log`
	steps := map[string]string{
		"log": events, "logs": events,
		"leave":     `see "Remove a host" in the manual (cluster.md)`,
		"uninstall": `see "Uninstall" in the manual (install.md)`,
		"rename":    "to rename a device, run on its host: serialspan publish NAME --name NEW",
		"list":      `"serialspan devices" lists the cluster's devices, "serialspan nodes" its hosts, and "serialspan ports" this host's ports`,
		"start":     startAdvice(),
		"remove":    `"serialspan nodes remove HOST" removes a host, "serialspan unpublish NAME" a device, and "serialspan detach NAME" an attachment`,
	}
	if step := steps[args[at]]; step != "" {
		return fmt.Errorf("%w; %s", err, step)
	}
	similar := root.SuggestionsFor(args[at])
	completions := slices.DeleteFunc(slices.Clone(similar), func(name string) bool { return !strings.HasPrefix(name, args[at]) })
	if len(completions) > 0 {
		similar = completions
	}
	if len(similar) > 0 {
		return fmt.Errorf("%w; did you mean %s?", err, strings.Join(similar, " or "))
	}
	return err
}

// startAdvice says how to start this host's agent.
func startAdvice() string {
	if service, isInstalled := client.FindService(client.DefaultSocket()); isInstalled {
		return "to start the agent, run as " + system.Admin + ": " + service.Start
	}
	return `"serialspan agent" runs the agent in this terminal, and "serialspan service install" makes it a service`
}

// withFlagSuggestion adds advice to the error for an unknown flag that is a common guess. It returns other errors
// unchanged.
func withFlagSuggestion(c *cobra.Command, err error) error {
	unknown, ok := errors.AsType[*pflag.NotExistError](err)
	if !ok {
		return err
	}

	for _, option := range profile.PublishOptions() {
		if c.Name() == "attach" && unknown.GetSpecifiedName() == option.Flag() {
			return fmt.Errorf("%w; it is an option of publish, so run on the device's host: serialspan publish NAME %s", err, optionUsage(option))
		}
	}

	step := map[string]string{
		"publish --hangup": "it is an option of attach, so run on the program's host: serialspan attach NAME --hangup WHEN",
		"publish --baud":   "set the baud rate with --line, as in --line 9600, or with the format, as in --line 9600e71",
		"publish --modbus": `for a Modbus bus, use --protocol modbus; "serialspan attach NAME --modbus ADDRESS" then offers it as Modbus TCP`,
		"publish --allow":  `only the configuration restricts access: add allow to the port's rule, which "serialspan ports" prints after publish`,
		"invite --via":     `run invite without it, and add --via HOST[:PORT] to the "serialspan join" command on the other host`,
	}[c.Name()+" --"+unknown.GetSpecifiedName()]
	if step == "" {
		return err
	}
	return fmt.Errorf("%w; %s", err, step)
}

// addExamples sets the examples of c and its subcommands. The help and the reference show them.
// A line must fit a terminal of 80 columns.
func addExamples(c *cobra.Command) {
	for _, line := range examplesOf(strings.TrimPrefix(c.CommandPath(), "serialspan ")) {
		c.Example = strings.TrimPrefix(c.Example+"\n  "+c.CommandPath()+" "+line, "\n")
	}
	for _, subcommand := range c.Commands() {
		addExamples(subcommand)
	}
}

// examplesOf returns the arguments of each example of a command, such as "nodes remove".
func examplesOf(command string) []string {
	return map[string][]string{
		"accept": {"garage-zwave", "garage-zwave@attic", "--board"},
		"agent":  {"--config ./serialspan.yaml --set log.level=debug"},
		"attach": {
			"shed-zwave",
			"shed-zwave --tcp 127.0.0.1:6639",
			"lab-esp32 --rfc2217 127.0.0.1:4000",
			"inverter --modbus 127.0.0.1:5020",
			"meter --read-only --pty /dev/serialspan/meter-copy",
		},
		"config check": {"--config ./new.yaml"},
		"console":      {"lab-esp32", "lab-esp32 --timestamps --log boot.log"},
		"detach":       {"shed-zwave", "127.0.0.1:6639"},
		"events":       {"--since 03:00", "garage-zwave --since 2d"},
		"history":      {"lab-esp32 --since 10m", "lab-esp32 --text --since yesterday"},
		"identity new": {"shed.identity", "--json"},
		"import":       {"/etc/ser2net.conf", "--write"},
		"init":         {"--name cloud --start"},
		"join":         {"cloud.example.net --secret-file cluster.secret --start", "--secret-file cluster.secret"},
		"monitor":      {"generator --hex", "shed-zwave --capture zwave.pcap"},
		"nodes remove": {"shed"},
		"ping":         {"shed --count 10"},
		"publish": {
			"ttyUSB0 --name boiler --line 9600e71 --max-stale 1s",
			"ttyUSB1 --name generator --line 9600n81 --protocol modbus",
			"ttyUSB2 --name switch --line 9600n81 --hold 2m",
			"switch --history 1MB --keep-history",
			"switch --clear hold",
			"tcp://192.168.1.23:23 --name zwave --kind zwave",
			"modbus://192.168.1.40:502 --name inverter",
		},
		"replug":    {"garage-zwave"},
		"resolve":   {"zone=garage,kind=zwave"},
		"separate":  {"--name attic"},
		"signal":    {"lab-esp32 dtr=off rts=on", "garage-meter break=250ms", "lab-esp32 reset=bootloader"},
		"unpublish": {"boiler"},
		"wait":      {"lab-esp32 --timeout 2m"},
	}[command]
}
