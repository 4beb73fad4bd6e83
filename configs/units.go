package configs

import (
	"fmt"
	"time"

	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/mesh/spelling"
)

// Size is a number of bytes, written as 64kB or 1MB. Zero means that the key is not set.
type Size int

// String returns the text for the configuration file, "" for zero.
func (s Size) String() string {
	if s == 0 {
		return ""
	}
	return spelling.SizeText(int(s))
}

// MarshalText implements encoding.TextMarshaler.
func (s Size) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (s *Size) UnmarshalText(text []byte) error {
	n, ok := spelling.Size(string(text))
	if !ok || n < profile.MinHistory || n > profile.MaxHistory {
		return problem.Advise(fmt.Errorf("%q is not a size between 4kB and 64MB", text), "use a value such as 1MB")
	}
	*s = Size(n)
	return nil
}

// Budget is a number of bytes a day, written as 10MB. Zero means that the key is not set.
type Budget int

// minBudget is the smallest accepted budget. Every member of a cluster needs more traffic than this.
const minBudget = 100e3

// String returns the text for the configuration file, "" for zero.
func (b Budget) String() string { return Size(b).String() }

// MarshalText implements encoding.TextMarshaler.
func (b Budget) MarshalText() ([]byte, error) { return Size(b).MarshalText() }

// UnmarshalText implements encoding.TextUnmarshaler.
func (b *Budget) UnmarshalText(text []byte) error {
	n, ok := spelling.Size(string(text))
	if !ok || n < minBudget {
		return problem.Advise(fmt.Errorf("%q is not a size between 100kB and 1000MB", text), "set the daily traffic budget, such as 10MB")
	}
	*b = Budget(n)
	return nil
}

// Age is a maximum age: a duration, or off for no limit. Zero means that the key is not set, and a
// negative value means off.
type Age time.Duration

// AgeOff allows any age.
const AgeOff Age = -1

// maxAge is the upper limit for an Age, and for every other duration in the configuration.
const maxAge = 24 * time.Hour

// String returns the text for the configuration file, "" for zero.
func (a Age) String() string {
	switch {
	case a == 0:
		return ""
	case a < 0:
		return "off"
	}
	return time.Duration(a).String()
}

// MarshalText implements encoding.TextMarshaler.
func (a Age) MarshalText() ([]byte, error) { return []byte(a.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (a *Age) UnmarshalText(text []byte) error {
	if spelling.OnOff(string(text)) == "off" && string(text) != "0" { // "0" is rejected, because it could also mean that no data may wait
		*a = AgeOff
		return nil
	}
	d, ok := spelling.Duration(string(text))
	if !ok || d <= 0 || d > maxAge {
		return problem.Advise(fmt.Errorf("%q is neither off nor a duration between 0 and 24h", text), spelling.DurationAdvice(string(text), "1500ms"))
	}
	*a = Age(d)
	return nil
}
