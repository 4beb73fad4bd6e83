package doctor

import (
	"slices"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/health/problems"
	"github.com/serialspan/serialspan/mesh/problem"
)

// checkStateDir returns a hint if the state directory does not survive a reboot, unless the agent reports that.
func checkStateDir(p facts) []Finding {
	isNoted := slices.ContainsFunc(p.status.Notes, func(note client.Problem) bool { return note.Code == problem.NoteStateVolatile })
	if p.volatileDir == "" || isNoted {
		return nil
	}

	note := problems.VolatileState(p.volatileDir)
	return []Finding{{What: note.Object, Evidence: note.Cause, Do: note.Next, Code: note.Code, Hint: true}}
}
