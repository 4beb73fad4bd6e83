package attachments

import (
	"cmp"
	"slices"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/control"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
)

// keptFile has the attachments that were made by command, and that are made again after a
// restart. It has only those that 0.1.0 understands; see keptV2File.
const keptFile = "attachments.json"

// kept is an attachment and the user who asked for it, with the groups that the
// user had then.
type kept struct {
	client.AttachmentSpec
	User   int   `json:"user"`
	Groups []int `json:"groups,omitempty"`
}

// load makes the attachments from both files, with the rights of the users who asked for them.
func (s *Set) load() {
	s.mu.Lock()
	defer s.mu.Unlock()
	newer, isStale := s.keptV2.Get().rows, s.kept.Get().isV1
	for i, row := range slices.Concat(newer, s.kept.Get().rows) {
		// An attachment is in both files after a crash between the two writes of save, or if it was
		// made again with 0.1.0. The row with the restrictions wins.
		if i >= len(newer) && slices.ContainsFunc(newer, func(k kept) bool { return isSamePlace(k.AttachmentSpec, row.AttachmentSpec) }) {
			isStale = true
			continue
		}
		w := &wanted{spec: row.AttachmentSpec, who: control.Caller{User: row.User, Groups: row.Groups}, origin: client.OriginCommand}
		s.all = append(s.all, w)
	}
	s.makeMissing()
	if isStale {
		_ = s.save() // so that 0.1.0 can read it too; the status reports the error
	}
}

// save writes the attachments made by command, if they have changed. mu is held.
func (s *Set) save() error {
	var older, newer []kept
	for _, w := range s.all {
		if w.origin == client.OriginCommand {
			row := kept{AttachmentSpec: w.spec, User: w.who.User, Groups: w.who.Groups}
			row.Take = client.TakeNormal // --take is for one time only
			if w.spec.Take == client.TakePolite {
				row.Take = client.TakePolite
			}
			if isOf010(row.AttachmentSpec) {
				older = append(older, row)
			} else {
				newer = append(newer, row)
			}
		}
	}
	err := s.keptV2.Put(keptV2{rows: newer, foreign: s.keptV2.Get().foreign})
	return cmp.Or(err, s.kept.Put(keptList{rows: older}))
}

// Problems lists the attachments that lack their device, that cannot be made, or that an update
// has dropped. self is this node.
func (s *Set) Problems(self identity.NodeID) []problem.Problem {
	return slices.Concat(s.missingProblems(self), s.modbusProblems(), s.failedProblems(), s.droppedProblems(), s.foreignProblems())
}

// failedProblems lists the attachments that cannot be made.
func (s *Set) failedProblems() []problem.Problem {
	s.mu.Lock()
	defer s.mu.Unlock()
	var all []problem.Problem
	for _, w := range s.all {
		status := s.status(w)
		if w.off || status.State != client.AttachmentFailed {
			continue
		}
		name := "attachment " + w.spec.Where()
		if w.origin == client.OriginFile {
			name = w.place
		}
		all = append(all, problem.New(problem.AttachmentFailed, name, status.Error))
	}
	return all
}
