package settings_test

import (
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/settings"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/problem"
)

// An agent that always runs with "--set devices.default_allow" loses a configuration file that restricted access.
// As with the environment variable, its devices must stay locked until the flag's value changes.
func TestDefaultAllowFromFlag(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, configs.FileName)

	for _, start := range []struct {
		content, value string // no content means no file
		wantLocked     bool
	}{
		{"devices: {default_allow: none, rules: [{match: {vid: '0658'}, allow: none}]}", "all", false},
		{"", "all", true},
		{"", "none", false},
	} {
		if err := os.WriteFile(file, []byte(start.content), 0o600); err != nil {
			t.Fatal(err)
		}
		config, err := configs.Load(file, configs.Setting{Source: "flag --set", Key: "devices.default_allow", Value: start.value})
		if err != nil {
			t.Fatal(err)
		}
		if start.content == "" {
			config.File = ""
		}

		s, err := settings.New(settings.Config{Start: config, Logger: slog.New(slog.DiscardHandler)})
		if err != nil {
			t.Fatal(err)
		}
		s.OpenState(dir, false)

		isLocked := slices.ContainsFunc(s.Problems(), func(p problem.Problem) bool { return p.Code == problem.ConfigEmpty })
		if isLocked != start.wantLocked {
			t.Errorf("with the file %q and the value %q, locked is %v, want %v", start.content, start.value, isLocked, start.wantLocked)
		}
	}
}
