package settings

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/configs/profiles"
)

// bridgePolicy translates the section devices of the configuration into the types of the
// bridge. It reads the files in devices.profiles_dir.
func bridgePolicy(config configs.Config) (profile.Policy, error) {
	known, err := loadProfiles(config)
	if err != nil {
		return profile.Policy{}, err
	}
	rules, err := bridgeRules(config, known)
	if err != nil {
		return profile.Policy{}, err
	}
	allowed, access, err := config.Cluster.RuleMembers(config.Devices.DefaultAllow)
	if err != nil {
		return profile.Policy{}, fmt.Errorf("%s: %w", config.Place("devices.default_allow"), err)
	}
	return profile.Policy{
		DefaultAllow: allowed, DefaultAccess: access,
		Rules: rules, Profiles: known, Labels: config.Node.Labels,
		Publish: profile.Publish(config.Devices.Publish), Asked: askedNames(config),
	}, nil
}

// askedNames returns the names in esphome.devices and in attachments that may be devices of this node.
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

// bridgeRules translates the rules of the configuration into those of the bridge.
func bridgeRules(config configs.Config, known []profile.Profile) ([]profile.Rule, error) {
	var all []profile.Rule
	for i, r := range config.Devices.Rules {
		result, err := bridgeRule(config, r, known)
		if err == nil {
			err = result.Check()
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", config.Place(fmt.Sprintf("devices.rules[%d]", i)), err)
		}
		all = append(all, result)
	}
	return all, nil
}

func bridgeRule(config configs.Config, r configs.Rule, known []profile.Profile) (profile.Rule, error) {
	levels := map[string]line.Drive{"": line.DriveUnchanged, "on": line.DriveOn, "off": line.DriveOff}
	result := profile.Rule{
		Match: r.Match, Name: r.Name, Kind: r.Kind, Profile: r.Profile, DTR: levels[r.DTR], RTS: levels[r.RTS], HUPCL: levels[r.HUPCL],
		Busy: profile.Busy(r.Busy), CloseUnused: r.CloseUnused, Protocol: profile.Protocol(r.Protocol), Modbus: profile.Modbus(r.Modbus),
		Hold: r.Hold, MaxStale: time.Duration(r.MaxStale), History: int(r.History), KeepHistory: r.KeepHistory, Expect: r.Expect, WhenSilent: r.WhenSilent,
		RS485: line.RS485{
			On: r.RS485.On, RTSOnSend: levels[r.RS485.RTSOnSend], RTSAfterSend: levels[r.RS485.RTSAfterSend],
			BeforeSend: r.RS485.BeforeSend, AfterSend: r.RS485.AfterSend,
			ReceiveDuringSend: r.RS485.ReceiveDuringSend, Terminate: r.RS485.Terminate,
		},
	}
	if r.Connect != "" {
		g, err := profile.ParseGateway(r.Connect)
		if err != nil {
			return result, fmt.Errorf("connect: %w", err)
		}
		result.Match.Path = g.String()
	}
	var err error
	if r.Line != "" {
		if result.Line, err = line.Parse(r.Line); err != nil {
			return result, fmt.Errorf("line: %w", err)
		}
	}
	if r.Profile != "" && r.Profile != profile.ProfileNone &&
		!slices.ContainsFunc(known, func(p profile.Profile) bool { return p.Name == r.Profile }) {
		return result, fmt.Errorf("profile: %q is not known; write %q for none, one of devices.profiles_dir, or one of: %s", r.Profile, profile.ProfileNone, profileNames(known))
	}
	if result.Allow, result.Access, err = config.Cluster.RuleMembers(r.Allow); err != nil {
		return result, fmt.Errorf("allow: %w", err)
	}
	if result.Standby, result.StandbyNodes, err = config.Cluster.StandbyMembers(r.Standby); err != nil {
		return result, fmt.Errorf("standby: %w", err)
	}
	var readers profile.Access
	if result.AllowRead, readers, err = config.Cluster.RuleMembers(r.AllowRead); err != nil {
		return result, fmt.Errorf("allow_read: %w", err)
	}
	result.AllMayRead = readers == profile.AccessAll
	return result, nil
}

func profileNames(all []profile.Profile) string {
	var names []string
	for _, p := range all {
		names = append(names, p.Name)
	}
	slices.Sort(names)
	return strings.Join(names, ", ")
}

// maxProfileFile is the greatest size of a file in devices.profiles_dir, in bytes.
const maxProfileFile = 256 << 10

// loadProfiles returns the built-in profiles and those of devices.profiles_dir, which count
// first. The error names every mistake with file and line.
func loadProfiles(config configs.Config) ([]profile.Profile, error) {
	all, err := profiles.Embedded()
	if err != nil || config.Devices.ProfilesDir == "" {
		return all, err
	}
	entries, err := os.ReadDir(config.Devices.ProfilesDir)
	if err != nil {
		return nil, fmt.Errorf("%s: read profiles: %w", config.Place("devices.profiles_dir"), err)
	}
	var own []profile.Profile
	var wrong []error
	for _, entry := range entries {
		if !isProfileFile(config.Devices.ProfilesDir, entry.Name()) {
			continue
		}
		file := filepath.Join(config.Devices.ProfilesDir, entry.Name())
		info, err := os.Stat(file)
		if err == nil && info.Size() > maxProfileFile {
			err = fmt.Errorf("%s: longer than %d bytes", file, maxProfileFile)
		}
		if err == nil && info.Mode()&fs.ModeNamedPipe != 0 { // to open it would block
			err = fmt.Errorf("%s: it is a named pipe; remove it, or replace it by a file", file)
		}
		var data []byte
		if err == nil {
			data, err = os.ReadFile(file)
		}
		var some []profile.Profile
		if err == nil {
			some, err = profiles.Parse(file, data)
		}
		own, wrong = append(own, some...), append(wrong, err)
	}
	if err := errors.Join(wrong...); err != nil {
		return nil, err
	}
	if err := profile.CheckSet(own); err != nil {
		return nil, fmt.Errorf("%s: %w", config.Place("devices.profiles_dir"), err)
	}
	return profile.Overlay(all, own), nil
}
