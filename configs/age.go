package configs

import (
	"fmt"
	"time"

	"github.com/serialspan/serialspan/mesh/spelling"
)

// Age is how old something may be: a duration, or off for any age. Zero means that the
// key is not set, negative means off.
type Age time.Duration

// AgeOff allows any age.
const AgeOff Age = -1

// maxAge is the greatest Age, and the greatest duration of any key.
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
	if spelling.OnOff(string(text)) == "off" && string(text) != "0" { // 0 could also mean that nothing may wait
		*a = AgeOff
		return nil
	}
	d, ok := spelling.Duration(string(text))
	if !ok || d <= 0 || d > maxAge {
		return fmt.Errorf("%q is neither off nor a duration between 0 and 24h; %s", text, spelling.DurationAdvice(string(text), "1500ms"))
	}
	*a = Age(d)
	return nil
}
