package view

import "strings"

// Equipment is an answer to the question of what is connected to a generic adapter, with the setting that it needs.
type Equipment struct {
	Purpose string `json:"purpose"`
	// Key and Value are the setting, as written in a rule. Neither needs quotes in YAML or in a shell. Both are
	// empty if no setting is needed.
	Key   string `json:"key"`
	Value string `json:"value"`
	// Option is the same setting as an option of publish.
	Option string `json:"option"`
	// HasLine says that the setting selects a profile, which supplies the line settings.
	HasLine bool `json:"has_line,omitempty"`

	isForOutages bool // the hints of the commands list only these
}

// EquipmentChoices returns the answers that the hints of the commands and the web UI's form offer.
func EquipmentChoices() []Equipment {
	choices := []Equipment{
		{Purpose: "a Modbus bus", Key: "protocol", Value: "modbus", isForOutages: true},
		{Purpose: "a device that reports changes by itself, and must not get a late command", Key: "max_stale_to_device", Value: "1s", isForOutages: true},
		{Purpose: "a device that is only polled, and must not get a late command", Key: "max_stale", Value: "1s", isForOutages: true},
		{Purpose: "a logger that must miss no readings; commands can then arrive that late", Key: "hold", Value: "4m", isForOutages: true},
		{Purpose: "a console", Key: "history", Value: "1MB"},
		{Purpose: "a Z-Wave stick", Key: "kind", Value: "zwave", HasLine: true},
		{Purpose: "a Zigbee stick", Key: "kind", Value: "zigbee", HasLine: true},
		{Purpose: "a Thread radio", Key: "kind", Value: "thread", HasLine: true},
	}
	for i, e := range choices {
		choices[i].Option = "--" + strings.ReplaceAll(e.Key, "_", "-") + " " + e.Value
	}
	return append(choices, Equipment{Purpose: "anything else, if a late command does no harm"})
}
