package view

import "strings"

// historyCaution is what a user must know before a device gets a history.
const historyCaution = "the history includes all that the device prints or echoes, and any host that may open or monitor the device can read it"

// Equipment is an answer to the question of what is connected to a generic adapter. The question of publish, the
// hints of the commands and the web UI's form show these answers. TestEquipmentInManual compares the manual's table with them.
type Equipment struct {
	// Group is the heading under which the form lists the answer.
	Group string `json:"group"`
	// Purpose says what is connected, with everyday examples.
	Purpose string `json:"purpose"`
	// Settings is empty if the defaults suit the equipment.
	Settings []Setting `json:"settings,omitempty"`
	// Key and Value are those of the first setting.
	Key   string `json:"key"`
	Value string `json:"value"`
	// Option holds all the settings as options of publish.
	Option string `json:"option"`
	// HasLine says that the settings select a radio's profile, which supplies the line settings.
	HasLine bool `json:"has_line,omitempty"`
	// UsualLine is the line settings that most such equipment has, if any. LineHint says which equipment differs.
	UsualLine string `json:"usual_line,omitempty"`
	LineHint  string `json:"line_hint,omitempty"`
	// Outage is one sentence on what an outage does with these settings. TestAdviceInOutage plays each.
	Outage string `json:"outage"`
	// Caution says what can go wrong even with these settings. Danger does so where that can cause damage.
	Caution string `json:"caution,omitempty"`
	Danger  string `json:"danger,omitempty"`
	// Extra is a further setting that the user has to ask for.
	Extra *Extra `json:"extra,omitempty"`
}

// Setting is a key of a rule, with its value. Neither needs quotes in YAML or in a shell.
type Setting struct {
	Key   string `json:"key"`
	Value string `json:"value"`
}

// option returns the setting as an option of publish.
func (s Setting) option() string { return "--" + strings.ReplaceAll(s.Key, "_", "-") + " " + s.Value }

// Extra is an optional setting, with its benefit and its risk.
type Extra struct {
	Setting
	Option  string `json:"option"`
	Purpose string `json:"purpose"`
	Caution string `json:"caution"`
}

// EquipmentChoices returns all answers, in the order of their groups.
func EquipmentChoices() []Equipment {
	var all []Equipment
	add := func(group string, choices ...Equipment) {
		for _, e := range choices {
			e.Group = group
			all = append(all, e.withOptions())
		}
	}

	add("Meters, sensors and controls", controls()...)
	add("Jobs and consoles", jobsAndConsoles()...)
	add("Radio sticks", radioSticks()...)
	add("Other", Equipment{
		Purpose: "anything else, if a late command does no harm",
		Outage:  "A network outage of up to 15 s only delays data, and a longer one hangs up a program that has lost a command.",
	})
	return all
}

func controls() []Equipment {
	return []Equipment{{
		Purpose:   "a smart meter's P1 port (DSMR)",
		Settings:  []Setting{{"expect", "1m"}, {"hold", "2m"}},
		UsualLine: "115200n81",
		LineHint:  "DSMR 4 and 5 use 115200n81, and DSMR 2.2 and 3 use 9600e71",
		Outage:    "A network outage of up to 2 minutes only delays readings.",
	}, {
		Purpose:  "a Modbus bus, such as an energy meter or inverter",
		Settings: []Setting{{"protocol", "modbus"}},
		Outage:   "An outage drops late writes and responses.",
	}, {
		Purpose:  "a polled meter or instrument; a card reader, scale or GPS; a motor, rotator or transmitter",
		Settings: []Setting{{"max_stale", "1s"}},
		Outage:   "An outage drops commands and data that are older than 1 s.",
		Caution:  "The program needs a timeout.",
		Danger:   `Whatever moves or transmits needs its own timeout or watchdog, because an outage drops "stop".`,
	}, {
		Purpose:  "an alarm panel, or a door controller that decides by itself",
		Settings: []Setting{{"max_stale_to_device", "1s"}, {"hold", "70m"}},
		Outage:   "An outage drops commands that are older than 1 s, and keeps reports for up to 70 minutes.",
		Caution:  "A program that answers an old report acts late, so never use this for a reader whose program decides.",
	}, {
		Purpose:  "a logger that is never polled, such as a weather station",
		Settings: []Setting{{"hold", "70m"}},
		Outage:   "A network outage of up to 70 minutes loses no readings at 9600 baud.",
		Caution:  "Commands can arrive that late.",
	}}
}

func jobsAndConsoles() []Equipment {
	history := Setting{"history", "1MB"}
	return []Equipment{{
		Purpose:  "a 3D printer, plotter or CNC machine",
		Settings: []Setting{{"profile", "printer"}},
		Outage:   "A network outage of up to 10 minutes pauses the job, and drops nothing.",
		Caution:  "The job resumes unattended.",
	}, {
		Purpose:  "a console, such as that of a router or switch",
		Settings: []Setting{{"hold", "2m"}},
		Outage:   "A network outage of up to 2 minutes only delays keys and output.",
		Caution:  "Keys can arrive that late.",
		Extra:    &Extra{Setting: history, Option: history.option(), Purpose: "keep a history of the last 1 MB", Caution: historyCaution},
	}}
}

func radioSticks() []Equipment {
	return []Equipment{
		{
			Purpose: "a Z-Wave stick", Settings: []Setting{{"kind", "zwave"}}, HasLine: true,
			Outage: "An outage drops late commands, and hangs up the port after 15 s.",
		},
		{
			Purpose: "a Zigbee stick", Settings: []Setting{{"kind", "zigbee"}}, HasLine: true,
			Outage: "An outage drops late commands, and hangs up the port after 2 minutes.",
		},
		{
			Purpose: "a Thread radio", Settings: []Setting{{"kind", "thread"}}, HasLine: true,
			Outage: "An outage drops late commands and reports, and hangs up the port after 15 s.",
		},
	}
}

// withOptions returns e with the fields that follow from its settings.
func (e Equipment) withOptions() Equipment {
	var options []string
	for _, s := range e.Settings {
		options = append(options, s.option())
	}
	e.Option = strings.Join(options, " ")

	if len(e.Settings) > 0 {
		e.Key, e.Value = e.Settings[0].Key, e.Settings[0].Value
	}
	return e
}

// isInHints reports whether the hints of the commands list the answer. They leave out radios, whose profiles have
// limits of their own, and equipment with known line settings, which has its own recipe in the manual.
func (e Equipment) isInHints() bool { return e.Option != "" && !e.HasLine && e.UsualLine == "" }
