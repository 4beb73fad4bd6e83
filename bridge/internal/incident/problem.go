package incident

import "github.com/serialspan/serialspan/mesh/problem"

// FromProblem returns an incident that carries a program's Modbus problem to its agent.
func FromProblem(p problem.Problem) Incident {
	return Incident{Kind: Modbus, Text: p.String(), Wrong: true, problem: p.Code}
}

// ProblemCode returns the code of an incident from FromProblem, and "" for any other.
func (i Incident) ProblemCode() problem.Code { return i.problem }

// WithoutProblems wraps report for a caller that reads the problems itself. It omits the incidents from FromProblem.
func WithoutProblems(report func(Incident)) func(Incident) {
	return func(i Incident) {
		if i.problem == "" {
			report(i)
		}
	}
}
