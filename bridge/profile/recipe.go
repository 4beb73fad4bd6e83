package profile

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/mesh/spelling"
)

// Limits of a recipe.
const (
	// MaxSteps is the largest number of steps of a recipe.
	MaxSteps = 32
	// MaxRun is the longest sum of all waits of a recipe.
	MaxRun = 10 * time.Second
	// minWait is the shortest wait. Timers on small hosts are not more precise than this.
	minWait = time.Millisecond
)

// Replug is the name of a recipe that all USB devices have. It has the effect of pulling
// the device out and plugging it in again.
const Replug = "replug"

// ErrNoRecipe is wrapped if a device's profile has no recipe with the wanted name.
var ErrNoRecipe = errors.New("its profile has no such reset recipe")

// Step sets outputs of the port, and then waits. If it sets both DTR and RTS, they change
// at the same moment (one TIOCMSET): a circuit that is wired to both sees no state in
// between.
type Step struct {
	DTR, RTS line.Drive
	// Break starts (on) or ends (off) a break.
	Break line.Drive
	// Baud sets the baud rate in bit/s; 0: unchanged. At the end of the recipe the old
	// line settings are restored.
	Baud uint32
	// Wait is the time until the next step: 0, or at least 1 ms.
	Wait time.Duration
}

// setsOutput reports whether the step sets the output with this name, which is "dtr" or "rts".
func (s Step) setsOutput(name string) bool {
	if name == "dtr" {
		return s.DTR != line.DriveUnchanged
	}
	return s.RTS != line.DriveUnchanged
}

// Recipe is a sequence of steps that resets a device. The owner runs it locally, because a network would
// change the timing. "On" is the asserted state, which on a USB chip is the low level of the wire.
type Recipe struct {
	// Name is "run", "bootloader", ...
	Name  string
	Steps []Step
}

// Run returns the sum of the recipe's waits.
func (r Recipe) Run() time.Duration {
	var sum time.Duration
	for _, s := range r.Steps {
		sum += s.Wait
	}
	return sum
}

// Check returns the first error of r, which wraps ErrProfile. Errors are: a bad name, a
// step that does nothing, a wait that is too short, waits that are too long together, a
// break that does not end.
func (r Recipe) Check() error {
	wrong := func(format string, args ...any) error {
		return fmt.Errorf("check recipe %.70q: %w: %w", r.Name, ErrProfile, fmt.Errorf(format, args...))
	}

	if !validName(r.Name, maxName) {
		return wrong("the name must be 1 to %d lower-case letters, digits and '-'", maxName)
	}
	if r.Name == Replug {
		return wrong("%w", problem.Advise(errors.New("this name is reserved for a built-in USB recipe"), "choose a different name"))
	}
	if len(r.Steps) == 0 || len(r.Steps) > MaxSteps {
		return wrong("it must have 1 to %d steps, not %d", MaxSteps, len(r.Steps))
	}

	breaking := false
	for i, s := range r.Steps {
		switch {
		case s == Step{}:
			return wrong("step %d does nothing", i+1)
		case s.DTR > line.DriveOff || s.RTS > line.DriveOff || s.Break > line.DriveOff:
			return wrong("step %d: dtr, rts and break must be on, off or unchanged", i+1)
		case (s.Wait != 0 && s.Wait < minWait) || s.Wait > MaxRun:
			return wrong("step %d: the wait must be from %v to %v", i+1, minWait, MaxRun)
		}
		if s.Break != line.DriveUnchanged {
			breaking = s.Break == line.DriveOn
		}
	}

	if run := r.Run(); run > MaxRun {
		return wrong("its waits add up to %v, but the limit is %v", run, MaxRun)
	}
	if breaking {
		return wrong("the break is never turned off")
	}
	return nil
}

// ParseSignal parses the arguments of "serialspan signal": words such as "dtr=off", "rts=on" and
// "break=250ms", in the order in which they should take effect, or the single word "reset=RECIPE". It
// returns the steps or the name of the recipe. DTR and RTS that follow each other change at the same
// moment. Errors wrap ErrProfile.
func ParseSignal(words []string) (steps []Step, recipe string, err error) {
	wrong := func(word, why string) ([]Step, string, error) {
		return nil, "", fmt.Errorf("parse signal %.70q: %w: %s", word, ErrProfile, why)
	}
	if len(words) == 0 {
		return wrong("", "expected dtr=on|off, rts=on|off, break=TIME or reset=RECIPE")
	}

	fresh := true // the next dtr or rts begins a new step
	for _, word := range words {
		name, value, _ := strings.Cut(word, "=")
		switch name = spelling.Word(name); name {
		case "reset":
			if len(words) > 1 || value == "" {
				return wrong(word, "reset requires a recipe name and cannot be combined with other signals")
			}
			return nil, value, nil

		case "break":
			length, ok := spelling.Duration(value)
			if !ok || length < time.Millisecond || length > MaxRun {
				return wrong(word, "expected a duration from 1ms to 10s, such as break=250ms")
			}
			steps = append(steps, Step{Break: line.DriveOn, Wait: length}, Step{Break: line.DriveOff})
			fresh = true

		case "dtr", "rts":
			to, err := line.ParseDrive(spelling.OnOff(value))
			if err != nil || to == line.DriveUnchanged {
				return wrong(word, "expected on or off")
			}

			last := len(steps) - 1
			if fresh || steps[last].setsOutput(name) {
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
			return wrong(word, "expected dtr=on|off, rts=on|off, break=TIME or reset=RECIPE")
		}
	}

	if err := (Recipe{Name: "signal", Steps: steps}).Check(); err != nil {
		return nil, "", err
	}
	return steps, "", nil
}
