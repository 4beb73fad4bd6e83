package configs

import (
	"os"
	"regexp"
	"runtime"
	"slices"
	"strings"

	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry/naming"
)

const variablePrefix = "SERIALSPAN_"

// otherVariables are the variables of SerialSpan that set no key, without variablePrefix.
var otherVariables = []string{"SECRET", "CONFIG", "LEAVE", "KEEPER", "OPTIONS", "KUBE_PLUGIN", "KUBE_SECRET"}

// generatedVariable matches the variables that no person has typed. Kubernetes sets the first two kinds for each
// Service, and the Home Assistant app sets a _SOURCE for each option.
var generatedVariable = regexp.MustCompile(`_SERVICE_(HOST|PORT(_.+)?)$|_PORT(_\d+_(TCP|UDP|SCTP)(_[A-Z]+)?)?$|_SOURCE$`)

// typoDistance is the edit distance of one or two typing errors.
const typoDistance = 2

// VariableNotes returns a note for each environment variable that has no effect, but resembles one that
// has. The notes never contain a value.
func VariableNotes() (notes []problem.Problem) {
	known := slices.Clone(otherVariables)
	for _, l := range leaves(Config{}) {
		known = append(known, strings.TrimPrefix(l.variable(), variablePrefix))
	}
	for _, entry := range slices.Sorted(slices.Values(os.Environ())) {
		name, _, _ := strings.Cut(entry, "=")
		if runtime.GOOS == "windows" { // which ignores the case of a name
			name = strings.ToUpper(name)
		}
		if meant := meantVariable(name, known); meant != "" && variablePrefix+meant != name {
			notes = append(notes, problem.Problem{
				Code: problem.NoteUnknownVariable, Object: "environment " + naming.Printable(name),
				Cause: "unknown variable, so it is ignored",
				Next:  "rename it if you meant " + variablePrefix + meant + ", or else remove it, and restart the agent",
			})
		}
	}
	return notes
}

// meantVariable returns the known name that a variable's name resembles most, or "". The known names
// lack variablePrefix.
func meantVariable(name string, known []string) string {
	name = strings.ToUpper(name)
	if len(name) > naming.MaxLen || generatedVariable.MatchString(name) {
		return ""
	}
	distance := func(word string) int { return naming.Distance(name, variablePrefix+word) }
	closest := slices.MinFunc(known, func(a, b string) int { return distance(a) - distance(b) })
	if distance(closest) <= typoDistance {
		return closest
	}
	rest, hasPrefix := strings.CutPrefix(name, variablePrefix)
	if !hasPrefix {
		return ""
	}
	// A missing or surplus section comes before a larger distance: CLUSTER_SECRET means SECRET, not CLUSTER_SECRET_FILE.
	for _, word := range known {
		if strings.HasSuffix(word, "_"+rest) || strings.HasSuffix(rest, "_"+word) {
			return word
		}
	}
	if slices.Contains(known, rest+"_FILE") {
		return rest + "_FILE"
	}
	if distance(closest) <= len(rest)/3 {
		return closest
	}
	return ""
}
