package client

import (
	"fmt"
	"time"

	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/mesh/spelling"
)

// MaxStale is the age above which waiting bytes are dropped. Its text is a duration such as "1s",
// or "off". The zero value leaves the limit to the rule or the profile.
type MaxStale time.Duration

// MaxStaleOff allows any age, even if the device's rule or profile has a limit.
const MaxStaleOff MaxStale = -1

// String returns the value as it is written in a rule, or "" for zero.
func (m MaxStale) String() string {
	if m < 0 {
		return "off"
	}
	return Duration(m).String()
}

// MarshalText implements encoding.TextMarshaler.
func (m MaxStale) MarshalText() ([]byte, error) { return []byte(m.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler. It rejects "0", which could mean either that there
// is no limit, or that no data may wait.
func (m *MaxStale) UnmarshalText(text []byte) error {
	word := string(text)
	if word != "0" && spelling.OnOff(word) == "off" {
		*m = MaxStaleOff
		return nil
	}

	var limit Duration
	if limit.UnmarshalText(text) != nil {
		return problem.Advise(fmt.Errorf("%.70q is neither off nor a positive duration", word), spelling.DurationAdvice(word, "1500ms"))
	}
	*m = MaxStale(limit)
	return nil
}

// PortStaleLimits says how old the bytes of a published port may be when they are delivered.
type PortStaleLimits struct {
	MaxStale PortSetting `json:"max_stale,omitzero"` // for both directions; a duration or "off"
	// MaxStaleToDevice replaces MaxStale for the bytes sent to the device.
	MaxStaleToDevice PortSetting `json:"max_stale_to_device,omitzero"`
}
