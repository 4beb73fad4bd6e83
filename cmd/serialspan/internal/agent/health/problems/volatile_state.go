package problems

import "github.com/serialspan/serialspan/mesh/problem"

// VolatileState returns the note for a state directory on tmpfs.
func VolatileState(dir string) problem.Problem {
	return problem.Problem{
		Code:   problem.NoteStateVolatile,
		Object: "state directory",
		Cause:  dir + " is in memory (tmpfs), so this host loses its identity, device names and remembered restrictions at every boot",
		Next:   "stop the agent, move the directory to persistent storage, and set node.state_dir",
	}
}
