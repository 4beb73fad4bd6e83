package control

import "github.com/serialspan/serialspan/mesh/problem"

// Programs holds what a server knows about the programs that run their own sessions. The zero value is ready. It
// is safe for concurrent use.
type Programs struct {
	streams  streamQuota
	reported reportedProblems
}

// Problems returns the current problems of these programs.
func (p *Programs) Problems() []problem.Problem {
	return append(p.streams.problems(), p.reported.problems()...)
}
