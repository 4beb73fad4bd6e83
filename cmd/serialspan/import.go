package main

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/output"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/configs/ser2net"
	"github.com/serialspan/serialspan/registry/naming"
)

// ser2netFiles are the paths of ser2net's configuration, newest release first.
var ser2netFiles = []string{"/etc/ser2net/ser2net.yaml", "/etc/ser2net.yaml", "/etc/ser2net.conf"}

// maxImport is the greatest size of a configuration of ser2net, in bytes.
const maxImport = 1 << 20

func (a *app) importCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "import [FILE]",
		Short: "Take over the configuration of ser2net on this host",
		Long: "import translates a configuration of ser2net (default: " + ser2netFiles[1] + ") into rules and " +
			"attachments of SerialSpan, and prints them. Clients connect to the same ports as before, and every " +
			"host of the cluster can attach the devices by name. Comments name options without an equivalent.\n\n" +
			"With --write, import adds the rules and attachments to the configuration of this host. A running agent " +
			"applies them at once.",
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) > 1 {
				return wrongUsage("import: want one file, have %d", len(args))
			}
			return nil
		},
	}
	write := c.Flags().Bool("write", false, "add it to the configuration of this host")
	c.RunE = func(_ *cobra.Command, args []string) error {
		path, data, err := readSer2net(args)
		if err != nil {
			return err
		}
		node := configs.Default().Node.Name
		if config, err := configs.Load(a.configPath); err == nil {
			node = config.Node.Name
		} else if *write {
			return err
		}
		imported, err := ser2net.Read(data, node, matchOf)
		if err != nil {
			return fmt.Errorf("import %q: %w", path, err)
		}
		if !*write {
			fmt.Fprint(a.out, imported.Document())
			fmt.Fprintf(a.err, "to add this to the configuration of this machine: serialspan import --write %s\n", naming.ShellWord(path))
			return nil
		}
		file, err := configs.Find(a.configPath)
		if err != nil {
			return err
		}
		if err := configs.Insert(file, configs.Items{Key: "attachments", Text: imported.Attachments}, configs.Items{Key: "devices.rules", Text: imported.Rules}); err != nil {
			return err
		}
		return a.printImport(imported, file)
	}
	return c
}

// matchOf returns the match of a rule for the hardware at a path. If there is none, the match
// has the path itself.
func matchOf(path string) string {
	ports, _ := publish.LocalPorts() // after an error the list has the ports found before it
	target, err := filepath.EvalSymlinks(path)
	for _, p := range ports {
		if err == nil && p.Path == target {
			return profile.MatchOf(p.Candidate, !p.Hardware.HasOwnSerial()).YAML()
		}
	}
	return profile.Match{Path: path}.YAML()
}

func readSer2net(args []string) (path string, data []byte, err error) {
	candidates := args
	if len(args) == 0 {
		candidates = ser2netFiles
	}
	for _, path := range candidates {
		f, err := os.Open(path)
		if errors.Is(err, fs.ErrNotExist) && len(args) == 0 {
			continue
		}
		if err != nil {
			return "", nil, fmt.Errorf("import: %w", err)
		}
		defer f.Close()
		data, err := io.ReadAll(io.LimitReader(f, maxImport+1))
		if err == nil && len(data) > maxImport {
			err = fmt.Errorf("%s is longer than %d bytes", path, maxImport)
		}
		if err != nil {
			return "", nil, fmt.Errorf("import: %w", err)
		}
		return path, data, nil
	}
	return "", nil, client.Errorf(client.NotFound, "give the path of its configuration file", "import: ser2net has no configuration at %s", ser2netFiles[1])
}

// printImport shows the old and the new names side by side.
func (a *app) printImport(imported ser2net.Import, to string) error {
	t := output.Table{Header: []string{"SER2NET", "ITS PORT", "DEVICE", "NOW AT"}}
	for _, m := range imported.Moves {
		t.Add(m.Was, m.Port, output.Dash(m.Device), output.Dash(m.Now))
	}
	p := output.NewPage(a.out)
	t.Write(p)
	fmt.Fprintf(&p.Out, "\nadded to %s, with a comment for what has no equivalent\n", naming.Printable(to))
	if imported.HasAttachments() {
		stop := "systemctl disable --now ser2net"
		if service, _ := client.FindService(client.FindSocket()); service.Manager == "OpenRC" {
			stop = "rc-service ser2net stop && rc-update del ser2net default"
		}
		fmt.Fprintln(&p.Out, "ser2net still uses the devices and the ports; stop it for good:\n  "+stop)
	}
	return p.Write(a.out, a.err)
}
