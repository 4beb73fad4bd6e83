package profile

import (
	"time"
)

// The limits of Rule.History and Rule.Expect.
const (
	// MinHistory is the smallest history, in bytes. A smaller one might not hold a line of text.
	MinHistory = 4_000
	// MaxHistory is the largest history, in bytes. A larger one would need too much memory on a small host.
	MaxHistory = 64_000_000
	// MinExpect is the shortest Expect. It is limited because all members are notified each time a
	// device becomes silent or active.
	MinExpect = time.Second
)

// Options holds the settings of a Choice other than name, kind and line. Each field has the same meaning
// as in Rule. A zero value leaves the setting to the rule. Each field has a row in publishOptions.
type Options struct {
	Profile     string        `json:"profile,omitempty"`
	Protocol    Protocol      `json:"protocol,omitempty"`
	Busy        Busy          `json:"busy,omitempty"`
	Hold        time.Duration `json:"hold_ns,omitempty"`
	History     int           `json:"history,omitempty"`
	KeepHistory bool          `json:"keep_history,omitempty"`
	Expect      time.Duration `json:"expect_ns,omitempty"`
	Standby     bool          `json:"standby,omitempty"` // the rule's StandbyNodes still apply
	MaxStale    time.Duration `json:"max_stale_ns,omitempty"`

	MaxStaleToDevice time.Duration `json:"max_stale_to_device_ns,omitempty"`
}

// publishOptions declares the options of "serialspan publish", in the order of Rule.Settings. docs/development/architecture.md
// says how to add one.
var publishOptions = []Option{
	{
		Key:  "profile",
		Help: "`name` of the profile that supplies the other settings, such as printer, or none (default: the device's own profile)",
		value: field[string]{
			inOptions: func(o *Options) *string { return &o.Profile },
			inRule:    func(r *Rule) *string { return &r.Profile },
		},
	},
	{
		Key:   "protocol",
		Help:  "set to `modbus` for a Modbus RTU bus, so that no program gets a late or another program's response",
		Words: []string{"modbus"},
		value: field[string]{
			inOptions: func(o *Options) *string { return (*string)(&o.Protocol) },
			inRule:    func(r *Rule) *string { return (*string)(&r.Protocol) },
			check:     checkProtocol,
		},
	},
	{
		Key:   "busy",
		Help:  "`policy` for a second program: kick (replace the first), refuse (return an error), wait (until the first leaves) or share (serve both)",
		Words: []string{"kick", "refuse", "wait", "share"},
		value: field[string]{
			inOptions: func(o *Options) *string { return (*string)(&o.Busy) },
			inRule:    func(r *Rule) *string { return (*string)(&r.Busy) },
			check:     checkBusy,
		},
	},
	{
		Key: "hold",
		Help: "in an outage, keep commands waiting and the device reserved for this `time`, such as 2m; " +
			"a program that only polls or listens keeps its port after that",
		value: field[time.Duration]{
			inOptions: func(o *Options) *time.Duration { return &o.Hold },
			inRule:    func(r *Rule) *time.Duration { return &r.Hold },
			check:     checkHold,
		},
	},
	{
		Key:  "history",
		Help: "buffer `size` for \"serialspan history\", such as 1MB",
		value: field[Size]{
			inOptions: func(o *Options) *Size { return (*Size)(&o.History) },
			inRule:    func(r *Rule) *Size { return (*Size)(&r.History) },
			check:     checkHistory,
		},
	},
	{
		Key:  "keep_history",
		Help: "save the device's output to disk so that the history survives a restart",
		value: field[bool]{
			inOptions: func(o *Options) *bool { return &o.KeepHistory },
			inRule:    func(r *Rule) *bool { return &r.KeepHistory },
		},
	},
	{
		Key:  "expect",
		Help: "report the device in \"serialspan status\" if it sends nothing for this `time`, such as 30s",
		value: field[time.Duration]{
			inOptions: func(o *Options) *time.Duration { return &o.Expect },
			inRule:    func(r *Rule) *time.Duration { return &r.Expect },
			check:     checkExpect,
		},
	},
	{
		Key:  "standby",
		Help: "enable failover for a gateway that several hosts publish with the same --name: one connects and the others stand by",
		value: field[bool]{
			inOptions: func(o *Options) *bool { return &o.Standby },
			inRule:    func(r *Rule) *bool { return &r.Standby },
		},
	},
	{
		Key: "max_stale",
		Help: "drop data that has waited longer than this `time`, such as 1s, in both directions; " +
			"off removes the limit (default: from the rule or profile, otherwise off)",
		value: field[AgeLimit]{
			inOptions: func(o *Options) *AgeLimit { return (*AgeLimit)(&o.MaxStale) },
			inRule:    func(r *Rule) *AgeLimit { return (*AgeLimit)(&r.MaxStale) },
			check:     checkAgeLimit,
		},
	},
	{
		Key: "max_stale_to_device",
		Help: "drop commands that have waited longer than this `time`, such as 1s, but still deliver the device's reports; " +
			"off removes the limit (default: from the rule, otherwise as for --max-stale)",
		value: field[AgeLimit]{
			inOptions: func(o *Options) *AgeLimit { return (*AgeLimit)(&o.MaxStaleToDevice) },
			inRule:    func(r *Rule) *AgeLimit { return (*AgeLimit)(&r.MaxStaleToDevice) },
			check:     checkAgeLimit,
		},
	},
}

func checkProtocol(f *findings, key, word string) {
	if Protocol(word) != ProtocolModbus {
		f.add(invalid, key, "use modbus, or set --kind instead for a Z-Wave or Zigbee stick", "%.70q is not supported", word)
	}
}

func checkBusy(f *findings, key, word string) {
	if !Busy(word).isValid() {
		f.add(invalid, key, "use kick, refuse, wait or share", "%.70q is not supported", word)
	}
}

func checkHold(f *findings, key string, hold time.Duration) {
	if hold < 0 {
		f.add(invalid, key, "use a duration such as 2m", "%v is negative", hold)
	}
}

func checkHistory(f *findings, key string, size Size) {
	if size < MinHistory || size > MaxHistory {
		f.add(invalid, key, "use 4kB to 64MB", "%d bytes is out of range", size)
	}
}

func checkExpect(f *findings, key string, silence time.Duration) {
	if silence != 0 && silence < MinExpect {
		f.add(invalid, key, "use at least "+MinExpect.String(), "%v is too short", silence)
	}
}

func checkAgeLimit(f *findings, key string, limit AgeLimit) {
	if time.Duration(limit) > maxAge {
		f.add(invalid, key, "use at most 24h, or off", "%v is too long", time.Duration(limit))
	}
}
