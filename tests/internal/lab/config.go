package lab

import (
	"encoding/json"
	"maps"
	"testing"
)

// AgentConfig merges settings into a configuration file. Within each section, later keys override earlier ones.
func AgentConfig(t *testing.T, name string, settings ...Settings) []byte {
	t.Helper()
	all := Settings{"devices": Settings{"publish": "listed"}, "log": Settings{"level": "debug"}}
	for _, s := range settings {
		for key, value := range s {
			old, _ := all[key].(Settings)
			if added, ok := value.(Settings); ok {
				both := Settings{}
				maps.Copy(both, old)
				maps.Copy(both, added)
				value = both
			}
			all[key] = value
		}
	}

	text, err := json.MarshalIndent(all, "", "  ")
	if err != nil {
		t.Fatalf("write configuration of %s: %v", name, err)
	}
	return text
}
