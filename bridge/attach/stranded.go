package attach

import "github.com/serialspan/serialspan/mesh/problem"

// Stranded returns a problem or a note if the attachment with this ID has hung up a program that is still running,
// and no program has opened it since. Otherwise it returns the zero value, as it always does for other kinds than a
// PTY. The result has no object and no advice, and its Since is the time of the hang-up.
//
// Diagnose omits this result, because only the caller knows whether the device is back.
func (a *Attacher) Stranded(id string) problem.Problem {
	a.mu.Lock()
	t := a.attachments[id]
	a.mu.Unlock()
	if t == nil {
		return problem.Problem{}
	}

	if side, ok := t.side.(interface{ Stranded() problem.Problem }); ok {
		return side.Stranded()
	}
	return problem.Problem{}
}
