package kinds_test

import (
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/internal/kinds"
)

func TestMembersOfEachTrait(t *testing.T) {
	all := strings.Fields("zwave zigbee thread rfxtrx board printer meter modem serial modbus Modbus ZWave Zigbee Board")
	for name, c := range map[string]struct {
		has  func(kinds.Traits) bool
		want string
	}{
		"IsZWave":              {func(t kinds.Traits) bool { return t.IsZWave }, "zwave"},
		"IsZigbee":             {func(t kinds.Traits) bool { return t.IsZigbee }, "zigbee"},
		"IsRFXtrx":             {func(t kinds.Traits) bool { return t.IsRFXtrx }, "rfxtrx"},
		"IsRadio":              {func(t kinds.Traits) bool { return t.IsRadio }, "zwave zigbee thread"},
		"HasReopeningPrograms": {func(t kinds.Traits) bool { return t.HasReopeningPrograms }, "zwave zigbee"},
		"HasKnownPrograms":     {func(t kinds.Traits) bool { return t.HasKnownPrograms }, "zwave zigbee thread rfxtrx board printer"},
		"HasOutageProfile":     {func(t kinds.Traits) bool { return t.HasOutageProfile }, "zwave zigbee thread board printer"},
		"ResetsAtOpen":         {func(t kinds.Traits) bool { return t.ResetsAtOpen }, "board"},
		"IsHarmedByReplug":     {func(t kinds.Traits) bool { return t.IsHarmedByReplug }, "board printer"},
		"IsPrinter":            {func(t kinds.Traits) bool { return t.IsPrinter }, "printer"},
		"SuggestsModbus":       {func(t kinds.Traits) bool { return t.SuggestsModbus }, "modbus Modbus"},
		"HasKnownFrames":       {kinds.Traits.HasKnownFrames, "zwave zigbee"},
		"NeedsSetup":           {kinds.Traits.NeedsSetup, "zigbee rfxtrx"},
	} {
		var members []string
		for _, kind := range all {
			if c.has(kinds.Of(kind)) {
				members = append(members, kind)
			}
		}
		if got := strings.Join(members, " "); got != c.want {
			t.Errorf("the kinds with %s are %q, want %q", name, got, c.want)
		}
	}
}
