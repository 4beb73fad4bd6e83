package use

import (
	"fmt"
	"sync/atomic"

	"github.com/serialspan/serialspan/bridge/internal/dialogue"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/problem"
)

// Memory is what the successive uses of one attachment share. It is safe for concurrent use.
type Memory struct {
	// Right decides whether they may take the device from another consumer.
	Right Right

	nodeIDs          NodeIDMemory // the default of Config.NodeIDs
	tickets          Tickets      // the default of Config.Tickets
	dialogues        dialogue.Memory
	hasGenericDevice atomic.Bool // the latest lookup found a device that is not a radio stick
	hasLostCommand   atomic.Bool // a closed program has lost a command, and no program has been told or had a session since
}

// NewMemory returns a Memory whose Right starts with the given take mode.
func NewMemory(take session.Take) *Memory { return &Memory{Right: Right{take: take}} }

// OwnerNote returns a note if the attachment's program polls a device whose host is too old to keep it in step. Otherwise
// it returns the zero value. The note's object is left empty.
func (m *Memory) OwnerNote() problem.Problem {
	if !m.dialogues.MissesFences() {
		return problem.Problem{}
	}

	host := m.Right.lastGrantor()
	return problem.Problem{
		Code:  problem.NoteOwnerOutdated,
		Cause: fmt.Sprintf("its program polls a device on host %s, which runs version 0.12.0 or older, so an outage causes extra timeouts", host),
		Next:  "upgrade host " + host,
	}
}
