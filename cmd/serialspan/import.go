package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/output"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/setup"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/configs/ser2net"
	"github.com/serialspan/serialspan/registry/naming"
)

// ser2netFiles are the default paths of ser2net's configuration. The path of the newest ser2net release comes
// first.
var ser2netFiles = []string{"/etc/ser2net/ser2net.yaml", "/etc/ser2net.yaml", "/etc/ser2net.conf"}

func (a *app) importCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "import [FILE]",
		Short: "Import this host's ser2net configuration",
		Long: "import converts a ser2net configuration (default: " + ser2netFiles[1] + ") to SerialSpan rules and attachments, and prints them. " +
			"Clients connect to the same ports as before, and any host in " +
			"the cluster can attach the devices by name. Comments point out differences in behaviour.\n\n" +
			"If a connection has an unsupported line setting or access rule, import skips it, prints the reason, converts the rest " +
			"and exits with 1.\n\n" +
			"With --write, import adds the rules and attachments to this host's configuration. A running agent applies them " +
			"immediately.",
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) > 1 {
				return wrongUsage("import: expected one file, got %d", len(args))
			}
			return nil
		},
	}

	write := c.Flags().Bool("write", false, "add the result to this host's configuration")
	c.RunE = func(c *cobra.Command, args []string) error {
		path, err := findSer2net(args)
		if err != nil {
			return err
		}

		config, err := configs.Load(a.configPath)
		if err == nil && *write {
			err = setup.RefuseEmptied(c.Context(), "import", config)
		}
		if err != nil && *write {
			return err
		} else if err != nil {
			config = configs.Default()
		}

		imported, err := readSer2net(c.Context(), path, config)
		if err != nil {
			return fmt.Errorf("import %q: %w", path, err)
		}

		if !*write {
			fmt.Fprint(a.out, imported.Document())
		}
		switch {
		case !imported.HasAttachments():
			a.note("the file has no connections that can be imported")
		case *write:
			ports, _ := localPorts(config) // on error, use the ports that were found so far
			if err = checkOldRules(config, ports, &imported); err == nil {
				err = a.writeImport(imported)
			}
		default:
			fmt.Fprintf(a.err, "to add this to the host's configuration: serialspan import --write %s\n", naming.ShellWord(path))
		}

		problems := []error{err}
		for _, text := range imported.LeftOut {
			problems = append(problems, errors.New("left out: "+text))
		}
		return errors.Join(problems...)
	}

	return c
}

// portAt returns the discovered port at path, following symbolic links. If there is none, only the Path of the
// result is set.
func portAt(ports []client.SerialPort, path string) profile.Candidate {
	if target, err := filepath.EvalSymlinks(path); err == nil {
		path = target
	}
	if i := slices.IndexFunc(ports, func(p client.SerialPort) bool { return p.Path == path }); i >= 0 {
		return ports[i].Candidate
	}
	return profile.Candidate{Path: path}
}

// matcher returns a function that builds a rule's "match" section, in YAML, for the tty at path. It matches by
// USB hardware if that selects no other port, and otherwise by path. Different paths to the same tty get the
// same result.
func matcher(ports []client.SerialPort) func(path string) string {
	known := map[string]string{}
	return func(path string) string {
		c := portAt(ports, path)
		match := profile.Match{Path: path}
		for _, byPort := range []bool{true, !c.Hardware.HasOwnSerial()} { // prefer the serial number to the USB port
			m := profile.MatchOf(c, byPort)
			if m.VID != "" && !slices.ContainsFunc(ports, func(p client.SerialPort) bool { return p.Path != c.Path && m.Matches(p.Candidate) }) {
				match = m
			}
		}
		known[c.Path] = cmp.Or(known[c.Path], match.YAML())
		return known[c.Path]
	}
}

func findSer2net(args []string) (string, error) {
	if len(args) > 0 {
		return args[0], nil
	}
	for _, path := range ser2netFiles {
		if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
			return path, nil
		}
	}
	return "", client.Errorf(client.NotFound, "specify the path to its configuration file", "import: no ser2net configuration found at %s", ser2netFiles[1])
}

// readSer2net reads and converts a ser2net configuration. It returns as soon as ctx ends, even if the read is
// blocked on a pipe or a terminal.
func readSer2net(ctx context.Context, path string, config configs.Config) (ser2net.Import, error) {
	var imported ser2net.Import
	done := make(chan error, 1)
	go func() {
		ports, _ := localPorts(config) // on error, use the ports that were found so far
		var err error
		imported, err = ser2net.ReadFile(ctx, path, config.Node.Name, matcher(ports))
		done <- err
	}()
	select {
	case err := <-done:
		return imported, cmp.Or(err, ctx.Err())
	case <-ctx.Done():
		return ser2net.Import{}, context.Cause(ctx)
	}
}

// checkOldRules returns an error if an imported rule has the same tty or name as an existing rule. Only the
// first matching rule applies, so the existing rule's name and "allow" would be lost. If a tty is absent and
// so cannot be checked, checkOldRules may add a warning to imported.Differences.
func checkOldRules(config configs.Config, ports []client.SerialPort, imported *ser2net.Import) error {
	rules := config.Devices.Rules
	names := map[string]int{}
	for i, r := range rules {
		if name, err := (profile.Rule{Name: r.Name}).Expand(config.Node.Name, r.Kind); err == nil && r.Name+r.Kind != "" {
			names[name] = i
		}
	}

	hasLimit := slices.ContainsFunc(rules, func(r configs.Rule) bool { return r.Allow != nil && r.Connect == "" })
	for _, m := range imported.Moves {
		if m.Now == "" {
			continue
		}

		c := portAt(ports, m.Path)
		_, err := os.Stat(m.Path)
		isAbsent := err != nil && !profile.IsGateway(m.Path)
		matchesTTY := func(r configs.Rule) bool { return r.Match.Path == m.Path || (!isAbsent && r.Match.Matches(c)) }
		if i := slices.IndexFunc(rules, matchesTTY); i >= 0 {
			return fmt.Errorf("import: devices.rules[%d] already matches %q, so nothing was changed; "+
				"remove that rule, or merge the output of import by hand", i, m.Path)
		}
		if i, ok := names[m.Device]; ok {
			return fmt.Errorf("import: devices.rules[%d] already uses the name %q, so nothing was changed; rename that device or the connection", i, m.Device)
		}

		if isAbsent && hasLimit {
			imported.Differences = append(imported.Differences,
				m.Device+": there is no device at "+m.Path+` now; if an existing rule restricts that device with "allow", `+
					`copy the restriction to the new rule`)
		}
	}
	return nil
}

// writeImport adds the imported rules and attachments to the configuration file. It then prints a table of the
// old and new names, and the differences from ser2net.
func (a *app) writeImport(imported ser2net.Import) error {
	file, err := configs.Find(a.configPath)
	if err != nil {
		return err
	}
	attachments := configs.Items{Key: "attachments", Text: imported.Attachments}
	rules := configs.Items{Key: "devices.rules", Text: imported.Rules}
	if err := configs.Insert(file, attachments, rules); err != nil {
		return err
	}

	t := output.Table{Header: []string{"SER2NET", "ITS PORT", "DEVICE", "NOW AT"}}
	for _, m := range imported.Moves {
		t.Add(m.Was, m.Port, output.Dash(m.Device), output.Dash(m.Now))
	}
	p := output.NewPage(a.out)
	t.Write(p)

	fmt.Fprintln(&p.Out, "\ndifferences from ser2net:")
	for _, text := range slices.Concat(imported.Differences, imported.Notes) {
		fmt.Fprintln(&p.Out, "  "+naming.Printable(text))
	}

	stop := "systemctl disable --now ser2net"
	if service, _ := client.FindService(client.FindSocket()); service.Manager == "OpenRC" {
		stop = "rc-service ser2net stop && rc-update del ser2net default"
	}
	fmt.Fprintf(&p.Out, "\nadded to %s\n", naming.Printable(file))
	if len(imported.LeftOut) > 0 {
		fmt.Fprintln(&p.Out, "ser2net is still using the devices and ports; remove the imported connections from its file and restart it")
	} else {
		fmt.Fprintln(&p.Out, "ser2net is still using the devices and ports; stop and disable it:\n  "+stop)
	}
	return p.Write(a.out, a.err)
}
