package publish

import (
	"reflect"
	"slices"
	"testing"
)

// TestConfigDefaults fails for a new field of Config without a default. A field whose zero
// value is the default is listed here.
func TestConfigDefaults(t *testing.T) {
	zeroIsDefault := []string{
		"Policy", "KeyDir", "Adapters", "OnAdapters",
		"Names", "USBBuses", "OnUSBBuses", "OnlyKnown", "OnlyAsked", "Restrictions", "RestrictionsLost", "TTYRules", "TTYRulesLost",
		"NameRecords", "ChoicesLost", "Handovers", "EarlyOpens", "OnEarlyOpens", "OnHandovers", "AfterCrash", "Histories", "PollInterval", "Self",
	}
	config := Config{}.withDefaults(new(discovery))
	for _, v := range []reflect.Value{reflect.ValueOf(config), reflect.ValueOf(config.Ports)} {
		for i := range v.NumField() {
			name := v.Type().Field(i).Name
			if v.Field(i).IsZero() != slices.Contains(zeroIsDefault, name) {
				t.Errorf("field %s: IsZero = %v after withDefaults, want true only for %v", name, v.Field(i).IsZero(), zeroIsDefault)
			}
		}
	}
}
