package profiles

import (
	"errors"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/mesh/spelling"
)

// text is a YAML scalar exactly as written, with its line number. For example, vid: 0658 stays a string
// and is not read as a number.
type text struct {
	value string
	line  int
}

// UnmarshalYAML accepts a scalar of any type.
func (t *text) UnmarshalYAML(n *yaml.Node) error {
	if n.Kind != yaml.ScalarNode {
		return &yaml.TypeError{Errors: []string{"line " + strconv.Itoa(n.Line) + ": expected a single value"}}
	}
	if n.Tag != "!!null" {
		t.value = n.Value
	}
	t.line = n.Line
	return nil
}

// file is the schema of a profile file, which docs/reference/profiles.md describes.
type file struct {
	source   string
	Profiles []entry                `yaml:"profiles"`
	Recipes  map[string]recipeEntry `yaml:"recipes"`
}

type entry struct {
	Name          text            `yaml:"name"`
	Title         text            `yaml:"title"`
	Disabled      bool            `yaml:"disabled"`
	Match         []matchEntry    `yaml:"match"`
	Bootloader    []matchEntry    `yaml:"bootloader"`
	Kind          text            `yaml:"kind"`
	Generic       bool            `yaml:"generic"`
	Radio         text            `yaml:"radio"`
	Line          text            `yaml:"line"`
	DTR           text            `yaml:"dtr"`
	RTS           text            `yaml:"rts"`
	Pulse         text            `yaml:"pulse"`
	MaxStale      text            `yaml:"max_stale"`
	ToDevice      text            `yaml:"max_stale_to_device"`
	Busy          text            `yaml:"busy"`
	Hold          text            `yaml:"hold"`
	AlwaysAnswers bool            `yaml:"always_answers"`
	Recipes       map[string]text `yaml:"recipes"`
	Sources       []text          `yaml:"sources"`
	Notes         text            `yaml:"notes"`
}

type matchEntry struct {
	VID          text `yaml:"vid"`
	PID          text `yaml:"pid"`
	Product      text `yaml:"product"`
	Manufacturer text `yaml:"manufacturer"`
	Interface    text `yaml:"interface"`
	Driver       text `yaml:"driver"`
}

type recipeEntry struct {
	Sources []text      `yaml:"sources"`
	Steps   []stepEntry `yaml:"steps"`
}

type stepEntry struct {
	DTR   text `yaml:"dtr"`
	RTS   text `yaml:"rts"`
	Break text `yaml:"break"`
	Baud  text `yaml:"baud"`
	Wait  text `yaml:"wait"`
}

// yamlLine matches the errors of the YAML library that name a line.
var yamlLine = regexp.MustCompile(`^(?:yaml: )?line (\d+): (.*)$`)

// reader converts the scalars of a file into typed values, and collects the problems that it finds.
type reader struct {
	source   string
	problems []error
}

// report adds a problem that has no advice.
func (r *reader) report(line int, cause string) { r.advise(line, cause, "") }

// advise adds a problem with the next step.
func (r *reader) advise(line int, cause, next string) {
	if len(r.problems) < maxProblems {
		p := problem.Problem{Cause: oneLine(cause), Next: oneLine(next)}
		r.problems = append(r.problems, &Problem{Source: r.source, Line: line, Text: p.String(), next: p.Next})
	}
}

// reportAt adds err as a problem, with its advice.
func (r *reader) reportAt(line int, err error) {
	p := problem.FromError(problem.ConfigInvalid, "", err)
	r.advise(line, p.Cause, p.Next)
}

// reportJoined adds a problem for each error in joined, which must be a result of errors.Join.
func (r *reader) reportJoined(line int, joined error) {
	for _, err := range joined.(interface{ Unwrap() []error }).Unwrap() {
		r.reportAt(line, err)
	}
}

func (r *reader) drive(t text) line.Drive {
	drive, err := line.ParseDrive(spelling.OnOff(t.value))
	if err != nil {
		r.reportAt(t.line, err)
	}
	return drive
}

func (r *reader) duration(t text) time.Duration {
	if t.value == "" {
		return 0
	}
	d, ok := spelling.Duration(t.value)
	if !ok {
		r.advise(t.line, strconv.Quote(t.value)+" is not a valid duration", spelling.DurationAdvice(t.value, "1500ms or 15s"))
	}
	return d
}

// age parses a duration. It returns zero for "off".
func (r *reader) age(t text) time.Duration {
	if spelling.OnOff(t.value) == "off" {
		return 0
	}
	return r.duration(t)
}

func (r *reader) baud(t text) uint32 {
	if t.value == "" {
		return 0
	}
	baud, err := strconv.ParseUint(t.value, 10, 32)
	if err != nil || baud == 0 {
		r.advise(t.line, strconv.Quote(t.value)+" is not a valid baud rate", "use a number such as 1200")
	}
	return uint32(baud)
}

func (r *reader) settings(t text) line.Settings {
	var s line.Settings
	if err := s.UnmarshalText([]byte(t.value)); err != nil {
		r.reportAt(t.line, err)
	}
	return s
}

func (r *reader) texts(all []text) []string {
	var out []string
	for _, t := range all {
		out = append(out, t.value)
	}
	return out
}

// usesExternalRecipes reports whether a profile uses a recipe that is not defined in this file.
func (f file) usesExternalRecipes() bool {
	for _, e := range f.Profiles {
		for _, reference := range e.Recipes {
			if _, own := f.Recipes[reference.value]; !own {
				return true
			}
		}
	}
	return false
}

// recipes returns the recipes of the file by name.
func (f file) recipes() (map[string]profile.Recipe, error) {
	r := reader{source: f.source}
	all := map[string]profile.Recipe{}
	for _, name := range slices.Sorted(maps.Keys(f.Recipes)) {
		entry := f.Recipes[name]
		recipe := profile.Recipe{Name: name}
		for _, s := range entry.Steps {
			recipe.Steps = append(recipe.Steps, profile.Step{
				DTR: r.drive(s.DTR), RTS: r.drive(s.RTS), Break: r.drive(s.Break), Baud: r.baud(s.Baud), Wait: r.duration(s.Wait),
			})
		}
		if err := recipe.Check(); err != nil {
			r.reportAt(entry.line(), err)
		}
		all[name] = recipe
	}
	return all, errors.Join(r.problems...)
}

// line returns a line number inside the recipe, for error messages: that of its first source, or else of
// its first step. It returns 0 if the recipe has neither.
func (e recipeEntry) line() int {
	if len(e.Sources) > 0 {
		return e.Sources[0].line
	}
	for _, s := range e.Steps {
		for _, t := range []text{s.DTR, s.RTS, s.Break, s.Baud, s.Wait} {
			if t.line > 0 {
				return t.line
			}
		}
	}
	return 0
}

// profiles returns the profiles of the file, which may use the recipes in known.
func (f file) profiles(known map[string]profile.Recipe) ([]profile.Profile, error) {
	r := reader{source: f.source}
	var all []profile.Profile
	for _, e := range f.Profiles {
		p := profile.Profile{
			Name: spelling.Word(e.Name.value), Title: e.Title.value, Disabled: e.Disabled, Kind: spelling.Word(e.Kind.value), Generic: e.Generic,
			Line: r.settings(e.Line), DTR: r.drive(e.DTR), RTS: r.drive(e.RTS), Pulse: e.Pulse.value,
			MaxStale: r.age(e.MaxStale), Busy: profile.Busy(spelling.Word(e.Busy.value)), Radio: spelling.Word(e.Radio.value), Hold: r.duration(e.Hold),
			Sources: r.texts(e.Sources), Notes: e.Notes.value, AlwaysAnswers: e.AlwaysAnswers, MaxStaleToDevice: r.duration(e.ToDevice),
		}
		p.Matches = matchesOf(e.Match)
		p.Bootloaders = matchesOf(e.Bootloader)

		for _, name := range slices.Sorted(maps.Keys(e.Recipes)) {
			reference := e.Recipes[name]
			recipe, ok := known[reference.value]
			if !ok {
				r.report(reference.line, "there is no recipe named "+strconv.Quote(reference.value))
				continue
			}
			recipe.Name = name
			p.Recipes = append(p.Recipes, recipe)
		}

		if err := p.Check(); err != nil {
			r.reportJoined(e.Name.line, err)
		}
		all = append(all, p)
	}
	return all, errors.Join(r.problems...)
}

func matchesOf(entries []matchEntry) (all []profile.Match) {
	for _, m := range entries {
		all = append(all, profile.Match{
			VID: spelling.Hex(m.VID.value, 4), PID: spelling.Hex(m.PID.value, 4), Product: m.Product.value, Manufacturer: m.Manufacturer.value,
			Interface: spelling.Hex(m.Interface.value, 2), Driver: m.Driver.value,
		})
	}
	return all
}
