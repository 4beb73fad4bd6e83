package attach

import (
	"reflect"
	"slices"
	"testing"
)

// TestConfigDefaults: each field has a default, or is listed here because its zero value is the
// default.
func TestConfigDefaults(t *testing.T) {
	zeroIsDefault := []string{"Files", "Agent", "Memory"}
	v := reflect.ValueOf(Config{}.withDefaults())
	for i := range v.NumField() {
		name := v.Type().Field(i).Name
		if v.Field(i).IsZero() != slices.Contains(zeroIsDefault, name) {
			t.Errorf("field %s: IsZero = %v after withDefaults, want true only for %v", name, v.Field(i).IsZero(), zeroIsDefault)
		}
	}
}
