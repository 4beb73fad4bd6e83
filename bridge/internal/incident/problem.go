package incident

import "github.com/serialspan/serialspan/mesh/problem"

// FromProblem returns an incident that carries a program's Modbus problem to its agent. An agent up to 0.7.0
// records it as an event.
func FromProblem(p problem.Problem) Incident {
	return Incident{Kind: Modbus, Text: p.String(), Wrong: true, problem: p.Code}
}

// ProblemOf returns the code of an incident from FromProblem, and "" for any other. It is not a
// method, because package use exports Incident.
func ProblemOf(i Incident) problem.Code { return i.problem }

// WithoutProblems wraps report for a caller that reads the problems itself. It omits the incidents from FromProblem.
func WithoutProblems(report func(Incident)) func(Incident) {
	return func(i Incident) {
		if i.problem == "" {
			report(i)
		}
	}
}
