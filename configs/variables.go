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

// otherVariables are SerialSpan's environment variables that do not set a key. They are listed without
// variablePrefix.
var otherVariables = []string{"SECRET", "IDENTITY", "CONFIG", "LEAVE", "KEEPER", "OPTIONS", "KUBE_PLUGIN", "KUBE_SECRET", "AWAIT_DECLARED", "LATEST_SECRET"}

// generatedVariable matches variables that software sets, so they cannot be typos. Kubernetes sets the
// _SERVICE_ and _PORT variables for each Service, and the Home Assistant app sets a _SOURCE variable for
// each option.
var generatedVariable = regexp.MustCompile(`_SERVICE_(HOST|PORT(_.+)?)$|_PORT(_\d+_(TCP|UDP|SCTP)(_[A-Z]+)?)?$|_SOURCE$`)

// typoDistance is the edit distance of one or two typing errors.
const typoDistance = 2

// VariableNotes returns a note for each unknown environment variable whose name resembles a known one. The
// notes never contain a value.
func VariableNotes() (notes []problem.Problem) {
	known := slices.Clone(otherVariables)
	for _, l := range leaves(Config{}) {
		known = append(known, strings.TrimPrefix(l.variable(), variablePrefix))
	}
	for _, entry := range slices.Sorted(slices.Values(os.Environ())) {
		name, _, _ := strings.Cut(entry, "=")
		if runtime.GOOS == "windows" { // Windows ignores the case of variable names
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

// beginsLikeOurs reports whether name may begin with a mistyped variablePrefix. It saves comparing the variables of
// other programs with every known name. A missing or extra letter counts twice here, because it also moves the cut.
func beginsLikeOurs(name string) bool {
	start := name[:min(len(name), len(variablePrefix))]
	return naming.Distance(start, variablePrefix) <= 2*typoDistance
}

// meantVariable returns the known name that a variable's name resembles most, or "". The known names
// lack variablePrefix.
func meantVariable(name string, known []string) string {
	name = strings.ToUpper(name)
	if len(name) > naming.MaxLen || generatedVariable.MatchString(name) || !beginsLikeOurs(name) {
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

	// Prefer a name that differs only by a missing or extra section to one with a larger edit distance.
	// For example, CLUSTER_SECRET means SECRET, not CLUSTER_SECRET_FILE.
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
