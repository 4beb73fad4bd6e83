package configs_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/profile"
)

func TestFormsOfAllow(t *testing.T) {
	const someNode = "aaaaaaaaaaaaaaaaaaaaaaaaaa"
	const rule = "devices:\n  rules:\n  - match: {serial: A}\n    "
	alias := "\ncluster: {nodes: {all: " + someNode + "}}"

	for text, want := range map[string]struct {
		access profile.Access
		nodes  int
	}{
		"name: a":                          {profile.AccessByList, 0},
		"allow: " + someNode:               {profile.AccessByList, 1},
		"allow: []":                        {profile.AccessEmpty, 0},
		"allow:":                           {profile.AccessEmpty, 0},
		"allow: null":                      {profile.AccessEmpty, 0},
		"allow:\n    # - " + someNode:      {profile.AccessEmpty, 0},
		"allow: []\n    allow_read: all":   {profile.AccessEmpty, 0},
		"allow: all":                       {profile.AccessAll, 0},
		"allow: [All, " + someNode + "]":   {profile.AccessAll, 1},
		"allow: none":                      {profile.AccessOnly, 0},
		"allow: [none, " + someNode + "]":  {profile.AccessOnly, 1},
		"allow: all" + alias:               {profile.AccessByList, 1},
		"allow: [all, none]" + alias:       {profile.AccessOnly, 1},
		"allow: none\n    allow_read: all": {profile.AccessOnly, 0},
	} {
		for _, file := range []string{rule + text, shown(t, rule+text)} {
			config, err := load(t, file)
			if err != nil {
				t.Fatalf("load %q: %v", file, err)
			}
			if nodes, access, err := config.Cluster.RuleMembers(config.Devices.Rules[0].Allow); access != want.access || len(nodes) != want.nodes || err != nil {
				t.Errorf("%s\ngot access %v, nodes %v, error %v; want %+v", file, access, nodes, err, want)
			}
		}
	}

	for text, want := range map[string]string{
		"allow: [all, none]":                "contains both all and none",
		"allow: ALL" + alias:                `did you mean "all"`,
		"name: a\ncluster: {admins: [all]}": "neither a NodeID nor a name",
		"allow_read: all":                   "has no effect without allow",
	} {
		if _, err := load(t, rule+text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: Load returned %v, want an error containing %q", text, err, want)
		}
	}
}

// An empty default_allow list must never be treated as a missing one, because that would give everyone access to
// every device.
func TestDefaultAllow(t *testing.T) {
	without, _ := load(t, "devices: {publish: known}")
	for text, want := range map[string]profile.Access{
		"publish: known":      profile.AccessByList,
		"default_allow: []":   profile.AccessEmpty,
		"default_allow:":      profile.AccessEmpty,
		"default_allow: none": profile.AccessOnly,
		"default_allow: all":  profile.AccessAll,
		"default_allow: none\n  rules: [{match: {serial: A}, allow_read: all}]": profile.AccessOnly,
	} {
		for _, file := range []string{"devices:\n  " + text, shown(t, "devices:\n  "+text)} {
			config, err := load(t, file)
			if _, access, _ := config.Cluster.RuleMembers(config.Devices.DefaultAllow); err != nil || access != want {
				t.Errorf("%s\ngot access %v, error %v; want %v", file, access, err, want)
			}
			if slices.Contains(without.Differences(config), "devices.default_allow") != (want != profile.AccessByList) {
				t.Errorf("%s\nDifferences = %v, want devices.default_allow listed only if it is set", file, without.Differences(config))
			}
		}
	}

	if _, err := load(t, "devices: {default_allow: [sever]}"); err == nil || !strings.Contains(err.Error(), "devices.default_allow[0]") {
		t.Errorf("unknown host: got error %v, want one for devices.default_allow[0]", err)
	}

	t.Setenv("SERIALSPAN_DEVICES_DEFAULT_ALLOW", "")
	if config, err := load(t, "devices: {publish: known}"); err != nil || config.Devices.DefaultAllow == nil {
		t.Errorf("empty variable: DefaultAllow = %#v, error %v; want a non-nil list", config.Devices.DefaultAllow, err)
	}
}

func TestIsFileEmpty(t *testing.T) {
	for text, want := range map[string]bool{
		"": true, " \r\n\n": true, "# devices:\n": true, "\ufeff": true, "---\n# rendered\n": true,
		"{}": false, "devices:\n": false, "# note\nlog: {level: info}": false,
	} {
		if config, err := load(t, text); err != nil || config.IsFileEmpty() != want {
			t.Errorf("%q: IsFileEmpty = %v, error %v; want %v", text, config.IsFileEmpty(), err, want)
		}
	}
}
