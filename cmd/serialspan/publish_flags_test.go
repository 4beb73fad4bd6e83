package main

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/configs"
)

// keysSetIn returns the keys of a rule that have a value, separated by commas.
func keysSetIn(r profile.Rule) string {
	var keys []string
	for _, s := range r.Settings() {
		if s.Value != "" {
			keys = append(keys, s.Key)
		}
	}
	return strings.Join(keys, ",")
}

// throughJSON encodes and decodes a value, as the control API and the state files do.
func throughJSON[T any](t *testing.T, value T) (decoded T) {
	t.Helper()
	text, err := json.Marshal(value)
	if err == nil {
		err = json.Unmarshal(text, &decoded)
	}
	if err != nil {
		t.Fatal(err)
	}
	return decoded
}

// Each option must get from its flag to the request, the stored choice and the rule, and show in "ports".
// TestArchAppSchema checks the Home Assistant app.
func TestEveryPublishOptionIsInEveryFormat(t *testing.T) {
	if fields, rows := reflect.TypeFor[profile.Options]().NumField(), len(profile.PublishOptions()); fields != rows {
		t.Errorf("profile.Options has %d fields, but the table has %d rows", fields, rows)
	}
	shown := map[string]bool{}
	for key := range new(client.SerialPort).AllSettings() {
		shown[key] = true
	}

	for _, option := range profile.PublishOptions() {
		if !shown[option.Key] {
			t.Errorf("client.SerialPort.AllSettings lacks %s", option.Key)
		}

		c := new(cobra.Command)
		flags := newPublishFlags(c)
		flag := strings.NewReplacer(" TIME", "=2m", " SIZE", "=1MB", " ", "=").Replace(optionUsage(option))
		if err := c.ParseFlags([]string{flag}); err != nil {
			t.Fatal(err)
		}
		choice := throughJSON(t, throughJSON(t, flags.request("ttyUSB0")).Choice())
		if have := keysSetIn(choice.Over(profile.Rule{})); have != option.Key {
			t.Errorf("%s sets %q; check the table, and client.PublishRequest with its methods Choice and WithOptions", flag, have)
		}
		if cleared, _ := choice.Without(option.Key); cleared != (profile.Choice{}) || cleared.Or(choice) != choice {
			t.Errorf("%s: Without leaves %+v of %+v, or Or does not restore it", option.Key, cleared, choice)
		}
	}
}

func TestEveryPublishOptionIsARuleKey(t *testing.T) {
	for _, option := range profile.PublishOptions() {
		var rule configs.Rule
		for field, value := range reflect.ValueOf(&rule).Elem().Fields() {
			switch {
			case field.Tag.Get("mapstructure") != option.Key:
			case value.CanInt():
				value.SetInt(1e9)
			case value.Kind() == reflect.Bool:
				value.SetBool(true)
			case value.Kind() == reflect.String:
				value.SetString("word")
			default:
				value.Set(reflect.ValueOf([]string{"true"}))
			}
		}

		converted, _ := configs.Default().BridgeRule(rule) // the value need not be valid
		if have := keysSetIn(converted); have != option.Key {
			t.Errorf("the rule key %s sets %q; check configs.Rule and its method options", option.Key, have)
		}
	}
}
