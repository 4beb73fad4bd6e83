// Package profiles contains the built-in profiles as YAML files. It parses these files, and the user's
// own, into the types of bridge/profile.
// This package is part of the agent, and is not designed for use in other programs.
//
// docs/reference/profiles.md describes the file format. Built-in profiles and recipes must also list their
// sources. An unknown key is an error that names the file and line. TABLE.md lists all built-in profiles.
// To regenerate it, run its test with -args -update.
//
// The package opens no device and starts no goroutine.
package profiles

import (
	"embed"
	"errors"
	"fmt"
	"maps"
	"strings"

	"github.com/serialspan/serialspan/bridge/profile"
)

//go:embed *.yaml
var files embed.FS

// maxFile is the maximum size of a file, in bytes.
const maxFile = 256 << 10

// Problem is one mistake in a file. Parse returns all problems together, joined by errors.Join. errors.As
// finds the first.
type Problem struct {
	Source string // the name of the file
	Line   int    // the line number, from 1; 0 if the problem concerns the whole file
	Text   string // the cause, and how to fix it

	next string // the end of Text that says how to fix it; may be empty
}

// Advice implements problem.Adviser.
func (p *Problem) Advice() string { return p.next }

// Error returns one line: source:line: text.
func (p *Problem) Error() string {
	if p.Line == 0 {
		return p.Source + ": " + p.Text
	}
	return fmt.Sprintf("%s:%d: %s", p.Source, p.Line, p.Text)
}

// Embedded returns the built-in profiles, in the order of their files' names. It reads
// and checks them at each call.
func Embedded() ([]profile.Profile, error) {
	all, known, err := embedded()
	if err != nil {
		return nil, err
	}
	var out []profile.Profile
	for _, f := range all {
		profiles, err := f.profiles(known)
		if err != nil {
			return nil, err
		}
		out = append(out, profiles...)
	}

	for i := range out {
		out[i].IsBuiltIn = true
	}
	return out, profile.CheckSet(out)
}

// Parse parses the content of a user's profile file. name is the file name to use in errors. The profiles
// may use built-in recipes. profile.Overlay combines them with the built-in profiles.
func Parse(name string, data []byte) ([]profile.Profile, error) {
	f, err := decode(name, data)
	if err != nil {
		return nil, err
	}

	known, err := f.recipes()
	if err != nil {
		return nil, err
	}
	if f.usesExternalRecipes() {
		_, all, err := embedded()
		if err != nil {
			return nil, err
		}
		maps.Copy(all, known)
		known = all
	}

	profiles, err := f.profiles(known)
	if err != nil {
		return nil, err
	}
	if err := profile.CheckSet(profiles); err != nil {
		r := reader{source: name}
		r.reportJoined(0, err)
		return nil, errors.Join(r.problems...)
	}
	return profiles, nil
}

// embedded reads all built-in files, and the recipes in them.
func embedded() ([]file, map[string]profile.Recipe, error) {
	entries, err := files.ReadDir(".")
	if err != nil {
		return nil, nil, fmt.Errorf("read profiles: %w", err)
	}

	var all []file
	known := map[string]profile.Recipe{}
	for _, entry := range entries {
		data, err := files.ReadFile(entry.Name())
		if err != nil {
			return nil, nil, fmt.Errorf("read profiles: %w", err)
		}
		f, err := decode(entry.Name(), data)
		if err != nil {
			return nil, nil, err
		}
		recipes, err := f.recipes()
		if err != nil {
			return nil, nil, err
		}

		maps.Copy(known, recipes)
		all = append(all, f)
	}
	return all, known, nil
}

func oneLine(text string) string { return strings.Join(strings.Fields(text), " ") }
