package main

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/settings"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/output"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/setup"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/registry/naming"
)

func (a *app) configCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "config",
		Short: "Check or show the configuration",
		Args:  cobra.ArbitraryArgs,
		RunE: func(*cobra.Command, []string) error {
			return wrongUsage("config: write \"config check\" or \"config show\"")
		},
	}
	c.AddCommand(a.configCheckCommand(), a.configShowCommand())
	return c
}

func (a *app) configCheckCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "check",
		Short: "Check the configuration with its profiles and secret",
		Long: "check reads the file, the environment, the profiles and the cluster secret as the agent does, and lists the mistakes, one in each line. " +
			"It warns if the histories of the rules need more memory than the service has. " +
			"It needs no agent, writes nothing, and exits with 0 or 1. It does not look for devices or free ports.",
		Args: cobra.NoArgs,
	}
	load := a.configLoader(c)
	skipFiles := c.Flags().Bool("skip-files", false, "do not read the cluster secret, token files or devices.profiles_dir, as when checking another host's configuration")
	c.RunE = func(c *cobra.Command, _ []string) error {
		config, err := load()
		if err == nil && *skipFiles {
			dropProfilesDir(&config.Devices)
			err = settings.Check(config)
		} else if err == nil {
			err = setup.CheckAgentConfig(config)
		}
		if err != nil {
			var lines []error // without a client.Code, which would choose another exit code
			for _, text := range output.ErrorLines(err) {
				lines = append(lines, errors.New(text))
			}
			return errors.Join(lines...)
		}
		for _, note := range settings.Notes(config) {
			a.note("%s", note)
		}
		var histories int64
		for _, rule := range config.Devices.Rules {
			histories += int64(rule.History)
		}
		if text := settings.HistoryWarning(c.Context(), histories); text != "" {
			a.note("%s: %s", config.Place("devices.rules"), text)
		}
		_, err = fmt.Fprintf(a.out, "%s is valid\n", naming.Printable(cmp.Or(config.File, "the configuration in the environment")))
		return err
	}
	return c
}

// dropProfilesDir removes devices.profiles_dir. If it was set, the rules also lose their profile names,
// because the directory could define any of them.
func dropProfilesDir(devices *configs.Devices) {
	if devices.ProfilesDir == "" {
		return
	}
	devices.ProfilesDir = ""
	for i := range devices.Rules {
		devices.Rules[i].Profile = ""
	}
}

func (a *app) configShowCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "show",
		Short: "Print the configuration with its defaults, without secrets",
		Long: "show prints what the defaults, the file and the environment give together, in canonical form and in the shape of " +
			"the file. It hides esphome.key. It needs no agent. \"serialspan status\" says if a running agent has not applied it yet, and " +
			"\"serialspan ports\" and \"serialspan attachments\" list what was made by command.",
		Args: cobra.NoArgs,
	}
	load := a.configLoader(c)
	asJSON := c.Flags().Bool("json", false, "print JSON, in the shape of the file")
	c.RunE = func(*cobra.Command, []string) error {
		config, err := load()
		if err != nil {
			return err
		}
		show := config.ShowYAML
		if *asJSON {
			show = config.ShowJSON
		}
		text, err := show()
		if err == nil {
			_, err = a.out.Write(text)
		}
		return err
	}
	return c
}

// configLoader adds --set to c, and returns a function that loads the configuration with it.
func (a *app) configLoader(c *cobra.Command) func() (configs.Config, error) {
	set := setFlag(c)
	return func() (configs.Config, error) {
		settings, err := a.settings(*set)
		if err != nil {
			return configs.Config{}, err
		}
		return setup.LoadAgentConfig(a.configPath, settings)
	}
}

// setFlag adds --set.
func setFlag(c *cobra.Command) *[]string {
	return c.Flags().StringArray("set", nil, "set a key of the configuration, over the file and the environment: `KEY=VALUE`; may be repeated")
}
