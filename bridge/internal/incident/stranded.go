package incident

import "github.com/serialspan/serialspan/mesh/problem"

// Stranded returns an incident that tells the agent of a program that has not recovered from a hang-up. It has no
// Kind, because it is not an event.
func Stranded(p problem.Problem) Incident {
	return Incident{Text: p.String(), Wrong: true, problem: p.Code}
}

// EndOfStranded returns an incident that withdraws one from Stranded. It differs in that Wrong is false.
func EndOfStranded(code problem.Code) Incident {
	return Incident{Text: "the program is no longer stranded", problem: code}
}
