package settings

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/faults"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/configs/profiles"
	"github.com/serialspan/serialspan/mesh/problem"
)

// bridgePolicy translates the section devices of the configuration into the types of the
// bridge. files is the result of readProfiles.
func bridgePolicy(config configs.Config, files []profileFile) (profile.Policy, error) {
	known, err := parseProfiles(config, files)
	if err != nil {
		return profile.Policy{}, err
	}

	var rules []profile.Rule
	for i, r := range config.Devices.Rules {
		place := config.Place(fmt.Sprintf("devices.rules[%d]", i))
		result, err := config.BridgeRule(r)
		if err := cmp.Or(err, result.Check()); err != nil {
			return profile.Policy{}, faults.At(place, err)
		}
		if p := result.ProfileProblem(known); !p.IsZero() {
			return profile.Policy{}, &configs.Problem{Source: place, Text: p.String(), Cause: p.Summary(), Next: p.Next}
		}
		rules = append(rules, result)
	}

	allowed, access, err := config.Cluster.RuleMembers(config.Devices.DefaultAllow)
	if err != nil {
		return profile.Policy{}, faults.At(config.Place("devices.default_allow"), err)
	}
	if config.Node.Ephemeral {
		config.Devices.Publish = "listed" // an ephemeral host has no rules either, so it publishes nothing
	}

	return profile.Policy{
		DefaultAllow: allowed, DefaultAccess: access,
		Rules: rules, Profiles: known, Labels: config.Node.Labels,
		Publish: profile.Publish(config.Devices.Publish), Asked: askedNames(config),
	}, nil
}

// askedNames returns the names in esphome.devices and in attachments that may be devices of this host.
func askedNames(config configs.Config) (names []string) {
	queries := slices.Clone(config.ESPHome.Devices)
	for _, a := range config.Attachments {
		queries = append(queries, a.Device)
	}
	for _, query := range queries {
		names = append(names, strings.TrimSuffix(query, "@"+config.Node.Name))
	}
	return names
}

// maxProfileFile is the greatest size of a file in devices.profiles_dir, in bytes.
const maxProfileFile = 256 << 10

// profileFile is a file in devices.profiles_dir.
type profileFile struct {
	Path string `json:"path"`
	Text []byte `json:"text"`
	err  error  // why it cannot be read
}

// readProfiles reads the files in devices.profiles_dir. If it cannot list them, the result is one item with that error.
func readProfiles(config configs.Config) (files []profileFile) {
	if config.Devices.ProfilesDir == "" {
		return nil
	}
	entries, err := os.ReadDir(config.Devices.ProfilesDir)
	if err != nil {
		return []profileFile{{err: faults.At(config.Place("devices.profiles_dir"), fmt.Errorf("read profiles: %w", err))}}
	}

	for _, entry := range entries {
		if !isProfileFile(config.Devices.ProfilesDir, entry.Name()) {
			continue
		}

		file := filepath.Join(config.Devices.ProfilesDir, entry.Name())
		info, err := os.Stat(file)
		if err == nil && info.Size() > maxProfileFile {
			err = fmt.Errorf("%s: longer than %d bytes", file, maxProfileFile)
		}
		if err == nil && info.Mode()&fs.ModeNamedPipe != 0 { // opening it would block
			err = problem.Advise(fmt.Errorf("%s: it is a named pipe", file), "remove it, or replace it with a regular file")
		}

		var data []byte
		if err == nil {
			data, err = os.ReadFile(file)
		}
		files = append(files, profileFile{file, data, err})
	}
	return files
}

// loadProfiles reads and parses the profiles of a configuration.
func loadProfiles(config configs.Config) ([]profile.Profile, error) {
	return parseProfiles(config, readProfiles(config))
}

// parseProfiles returns the built-in profiles and those in files, which take precedence.
// The error lists every mistake with its file and line.
func parseProfiles(config configs.Config, files []profileFile) ([]profile.Profile, error) {
	all, err := profiles.Embedded()
	if err != nil || config.Devices.ProfilesDir == "" {
		return all, err
	}

	var own []profile.Profile
	var errs []error
	for _, file := range files {
		var some []profile.Profile
		err := file.err
		if err == nil {
			some, err = profiles.Parse(file.Path, file.Text)
		}
		own = append(own, some...)
		errs = append(errs, err)
	}

	if err := errors.Join(errs...); err != nil {
		return nil, err
	}
	if err := profile.CheckSet(own); err != nil {
		return nil, faults.At(config.Place("devices.profiles_dir"), err)
	}
	return profile.Overlay(all, own), nil
}
