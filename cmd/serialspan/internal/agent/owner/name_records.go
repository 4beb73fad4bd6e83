package owner

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"slices"

	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/state"
	"github.com/serialspan/serialspan/mesh/problem"
)

// nameRecordsFile stores the options, restrictions and settings that belong to each name. The file is
// separate because versions up to 0.8.0 would drop them when they write namesFile.
const nameRecordsFile = "name-records.json"

func openNameRecords(dir string, log *slog.Logger) *state.File[publish.NameRecords] {
	return state.Open[publish.NameRecords](dir, nameRecordsFile, "a name may lose its options and restrictions unnoticed", log)
}

// saveNameRecords waits for the disk only if a name has moved. The status reports a failed write.
func (o *Owner) saveNameRecords(all publish.NameRecords) {
	hasMoved := all.HasMovedSince(o.records.Get())
	o.records.Set(func(publish.NameRecords) (publish.NameRecords, bool) { return all, true })
	if hasMoved {
		o.records.Flush()
	}
}

// areChoicesLost reports whether a file of choiceFiles is missing or damaged. No command removes these
// files, so the user has not asked for the loss of their options.
func (o *Owner) areChoicesLost(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, choicesFile))
	lacksOptions := o.choices.options.Get().Version == 0 && o.records.Get().HasOptions()
	return err != nil || o.choices.plain.WasLost() || lacksOptions
}

// AcceptProtection ends the problem of one of this host's names whose protection has become weaker, and waits
// until that is saved. It returns that problem, or zero if there is none.
func (o *Owner) AcceptProtection(name string) (ended problem.Problem, err error) {
	all := o.Publisher.Diagnose()
	at := slices.IndexFunc(all, func(p problem.Problem) bool { return p.Code == problem.DeviceWeakened && p.Device == name })
	if at < 0 {
		return problem.Problem{}, nil
	}

	err = o.Publisher.AcceptProtection(context.Background(), name)
	o.records.Flush()
	return all[at], err
}
