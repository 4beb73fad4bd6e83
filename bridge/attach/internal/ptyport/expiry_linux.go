package ptyport

import (
	"slices"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/age"
	"github.com/serialspan/serialspan/bridge/internal/pty"
)

// expireClosed keeps the queued bytes of closed programs from waiting for the device's hold time; see
// local.Attachment.ClosedWait. The current Use has ended.
func (r *reader) expireClosed() {
	limit := r.port.attachment.ClosedWait()
	if limit == 0 {
		return
	}

	dropped, waited := r.backlog.dropExpired(limit)
	r.closeTook = waited
	r.port.attachment.CountUnsent(dropped)
	if r.use.View().Failure != nil {
		r.backlog.separateOpenProgram()
	}
}

// dropExpired drops the bytes of each closed program that started in an outage which then lasted for limit. It keeps
// the events, because line settings outlast their program. It returns the number of dropped bytes, and how long the
// first of the other programs has waited.
func (b *backlog) dropExpired(limit time.Duration) (dropped int, waited time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()

	programs := splitAtOpens(b.inputs)
	for i, inputs := range programs {
		opened := inputs[0].written
		isClosed := i < len(programs)-1 || slices.ContainsFunc(inputs, input.isClose)
		if !isClosed || age.FirstOutage(opened) < limit {
			waited = max(waited, opened.Elapsed())
			continue
		}

		for j := range inputs {
			dropped += len(inputs[j].data)
			inputs[j].data = nil
		}
	}

	b.size -= dropped
	b.hasRoom.Signal()
	return dropped, waited
}

// separateOpenProgram restores the close before the program that has the PTY open. The closed programs would otherwise
// share its Use, and wait for as long as it stays open. They still share a Use with each other, so their bytes arrive or
// expire together.
func (b *backlog) separateOpenProgram() {
	b.mu.Lock()
	defer b.mu.Unlock()

	programs := splitAtOpens(b.inputs)
	if len(programs) < 2 {
		return
	}
	last := programs[len(programs)-1]
	earlier := b.inputs[:len(b.inputs)-len(last)]
	hasBytes := slices.ContainsFunc(earlier, func(in input) bool { return len(in.data) > 0 })
	if !hasBytes || slices.ContainsFunc(last, input.isClose) {
		return
	}

	closed := last[0]
	for _, in := range earlier {
		if in.event.What != 0 {
			closed.event = in.event // a close has the settings of the latest event
		}
	}
	closed.event.What = pty.Closed
	b.inputs = slices.Insert(b.inputs, len(earlier), closed)
}

// splitAtOpens returns a subslice of inputs for each program.
func splitAtOpens(inputs []input) (programs [][]input) {
	start := 0
	for end := 1; end <= len(inputs); end++ {
		if end == len(inputs) || inputs[end].isOpen() {
			programs = append(programs, inputs[start:end])
			start = end
		}
	}
	return programs
}
