package tests

import (
	"errors"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/tests/internal/haapp"
)

// TestArchAppSchema checks that the app's schema lists every rule and attachment key, because the Supervisor drops
// unknown keys with only a log message. File attachments are exempt, since other apps cannot see them.
func TestArchAppSchema(t *testing.T) {
	app := haapp.ReadConfig(t)
	for option, item := range map[string]reflect.Type{"devices_rules": reflect.TypeFor[configs.Rule](), "attachments": reflect.TypeFor[client.AttachmentSpec]()} {
		var want, have []string
		for field := range item.Fields() {
			if key := field.Tag.Get("mapstructure"); key != "-" && field.Type != reflect.TypeFor[client.File]() {
				want = append(want, key)
			}
		}
		for key, kind := range app.Schema[option].([]any)[0].(map[string]any) {
			if _, ok := kind.(map[string]any); ok {
				t.Errorf("%s: %s must not be a mapping, because the Supervisor would require it in every item", option, key)
			}
			have = append(have, key)
		}
		slices.Sort(want)
		if slices.Sort(have); !slices.Equal(have, want) {
			t.Errorf("the schema of %s has %v, want %v", option, have, want)
		}
	}

	for name, kind := range app.Schema {
		word, _ := kind.(string)
		if _, ok := app.Options[name]; !ok && !strings.HasSuffix(word, "?") {
			t.Errorf("option %s has no default", name)
		}
	}

	var repository struct{ Name string }
	text, err := os.ReadFile("../repository.yaml")
	if err := errors.Join(err, yaml.Unmarshal(text, &repository)); err != nil || repository.Name == "" {
		t.Errorf("the app store refuses a repository without a name in repository.yaml: %v", err)
	}
}
