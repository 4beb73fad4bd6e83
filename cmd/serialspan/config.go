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
			return wrongUsage("config: use \"config check\" or \"config show\"")
		},
	}
	c.AddCommand(a.configCheckCommand(), a.configShowCommand())
	return c
}

func (a *app) configCheckCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "check",
		Short: "Check the configuration, profiles and cluster secret",
		Long: "check loads the configuration file, environment, profiles and cluster secret just as the agent does, and prints one error " +
			"per line. It warns if the configured histories exceed the service's memory limit. It works without an agent, changes " +
			"nothing, and exits with 0 if the configuration is valid or 1 if not. It does not check that devices exist or ports are free.",
		Args: cobra.NoArgs,
	}

	load := a.configLoader(c)
	skipFiles := c.Flags().Bool("skip-files", false,
		"skip the cluster secret, token files and devices.profiles_dir; useful for checking another host's configuration")

	c.RunE = func(c *cobra.Command, _ []string) error {
		config, err := load()
		if err == nil && *skipFiles {
			dropProfilesDir(&config.Devices)
			err = settings.Check(config)
		} else if err == nil {
			err = setup.CheckAgentConfig(config)
		}
		if err != nil {
			// Keep only the texts: a client.Code in the error would change the exit code.
			var lines []error
			for _, text := range output.ErrorLines(err) {
				lines = append(lines, errors.New(text))
			}
			return errors.Join(lines...)
		}

		if config.IsFileEmpty() {
			a.note("%s is empty, which locks the devices if the last valid file restricted access; restore it, or put {} in it to use the defaults",
				config.File)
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
		Short: "Print the effective configuration, without secrets",
		Long: "show merges the defaults, configuration file and environment, and prints the result as a normalised configuration " +
			"file with esphome.key hidden. It works without an agent. \"serialspan status\" reports changes that the running agent " +
			"has not applied yet. \"serialspan ports\" and \"serialspan attachments\" list what was added from the command line.",
		Args: cobra.NoArgs,
	}

	load := a.configLoader(c)
	asJSON := c.Flags().Bool("json", false, "print JSON with the same structure as the file")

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
	return c.Flags().StringArray("set", nil, "set a configuration key as `KEY=VALUE`, overriding the file and the environment; can be repeated")
}
