package doctor

import (
	"cmp"
	"slices"
	"strings"

	"github.com/serialspan/serialspan/bridge/client"
)

// checkProblems turns the problems and notes of the agent's status into findings. A narrow path gets
// the evidence of doctor's own measurement.
func checkProblems(p facts) (all []Finding) {
	for _, one := range p.status.Details() {
		f := findingOf(one)
		for _, measured := range checkPaths(p) {
			if isOfPath(measured, one) {
				f = measured
				f.Code = one.Code
			}
		}
		all = append(all, f)
	}
	for _, note := range p.status.Notes {
		f := findingOf(note)
		f.Hint = true
		all = append(all, f)
	}
	return all
}

func findingOf(one client.Problem) Finding {
	return Finding{What: cmp.Or(one.Object, "agent"), Evidence: strings.TrimPrefix(one.Summary, one.Object+": "), Do: one.Next, Code: one.Code}
}

// checkMeasuredPaths is checkPaths without the paths that checkProblems has.
func checkMeasuredPaths(p facts) []Finding {
	return slices.DeleteFunc(checkPaths(p), func(measured Finding) bool {
		return slices.ContainsFunc(p.status.Details(), func(one client.Problem) bool { return isOfPath(measured, one) })
	})
}

// isOfPath reports whether a measurement shows the fault that a problem names.
func isOfPath(measured Finding, one client.Problem) bool {
	return !measured.Hint && strings.Replace(measured.What, "path from ", "path to ", 1) == one.Object
}

// isReported reports whether the agent's status has a problem of an object, shown or hidden.
func isReported(p facts, object string) bool {
	isOfObject := func(one client.Problem) bool { return one.Object == object }
	return slices.ContainsFunc(p.status.Details(), func(one client.Problem) bool {
		return isOfObject(one) || slices.ContainsFunc(one.Hides, isOfObject)
	})
}
