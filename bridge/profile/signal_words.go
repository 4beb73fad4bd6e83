package profile

import (
	"fmt"
	"strings"
	"time"

	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/mesh/spelling"
)

// ParseSignal parses the arguments of "serialspan signal": words such as "dtr=off",
// "rts=on" and "break=250ms", in the order in which they shall take effect, or the single
// word "reset=RECIPE". It returns the steps or the name of the recipe. DTR and RTS that
// follow each other change at the same moment. Errors wrap ErrProfile.
func ParseSignal(words []string) (steps []Step, recipe string, err error) {
	wrong := func(word, why string) ([]Step, string, error) {
		return nil, "", fmt.Errorf("parse signal %.70q: %w: %s", word, ErrProfile, why)
	}
	if len(words) == 0 {
		return wrong("", "give dtr=on|off, rts=on|off, break=TIME or reset=RECIPE")
	}
	fresh := true // the next dtr or rts begins a new step
	for _, word := range words {
		name, value, _ := strings.Cut(word, "=")
		switch name = spelling.Word(name); name {
		case "reset":
			if len(words) > 1 || value == "" {
				return wrong(word, "reset needs the name of a recipe, and nothing else may follow")
			}
			return nil, value, nil
		case "break":
			length, ok := spelling.Duration(value)
			if !ok || length < time.Millisecond || length > MaxRun {
				return wrong(word, "want a time from 1ms to 10s, such as break=250ms")
			}
			steps = append(steps, Step{Break: line.DriveOn, Wait: length}, Step{Break: line.DriveOff})
			fresh = true
		case "dtr", "rts":
			to, err := line.ParseDrive(spelling.OnOff(value))
			if err != nil || to == line.DriveUnchanged {
				return wrong(word, "want on or off")
			}
			last := len(steps) - 1
			if fresh || name == "dtr" && steps[last].DTR != line.DriveUnchanged || name == "rts" && steps[last].RTS != line.DriveUnchanged {
				steps = append(steps, Step{})
				last++
			}
			if name == "dtr" {
				steps[last].DTR = to
			} else {
				steps[last].RTS = to
			}
			fresh = false
		default:
			return wrong(word, "want dtr=on|off, rts=on|off, break=TIME or reset=RECIPE")
		}
	}
	if err := (Recipe{Name: "signal", Steps: steps}).Check(); err != nil {
		return nil, "", err
	}
	return steps, "", nil
}
