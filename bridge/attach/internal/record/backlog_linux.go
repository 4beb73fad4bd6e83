package record

import (
	"cmp"
	"fmt"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/kernel/pty"
	"github.com/serialspan/serialspan/bridge/internal/stream/age"
	"github.com/serialspan/serialspan/mesh/canonical"
	"github.com/serialspan/serialspan/mesh/system"
)

// Moment is a time on the host's monotonic clock, which two processes can compare.
type Moment time.Duration

// MomentOf returns the time from which the next process must count the outage age of bytes with this stamp.
func MomentOf(written age.Stamp) Moment { return Moment(system.SinceBoot() - written.OutageAge()) }

// DateOf returns when the program wrote the bytes with this stamp.
func DateOf(written age.Stamp) *Moment {
	atMost, _ := written.AgeRange()
	return new(Moment(system.SinceBoot() - atMost))
}

// Stamp is the reverse of MomentOf and DateOf, in the next process.
func (m Moment) Stamp(clock *age.Clock, date *Moment) age.Stamp {
	stamp := clock.Inherit(system.SinceBoot() - time.Duration(m))
	return stamp.Dated(min(system.SinceBoot()-time.Duration(*cmp.Or(date, &m)), age.Unknown))
}

// Backlog holds what the next program did while the bytes of a closed program were still being delivered.
//
// The next process may fail to decode it. So the rest of the Final says that the PTY is closed, and counts the bytes as
// lost. TakeBacklog corrects both.
type Backlog struct {
	IsOpened bool   // the true value of Final.Terminal.Opened
	Inputs   []byte // a []Input, encoded separately because a record may only have short lists
}

// Input is the result of one read of a PTY: either bytes or an event.
type Input struct {
	Data    []byte     `cbor:"1,keyasint,omitempty"`
	Event   *pty.Event `cbor:"2,keyasint,omitempty"`
	Written Moment     `cbor:"3,keyasint"`
	Date    *Moment    `cbor:"4,keyasint,omitempty"`
}

var inputDecoding = canonical.Decoder(canonical.Limits{Levels: 8, Elements: 2 * age.MaxQueuedReads, Pairs: 64})

// SetBacklog stores the inputs in f, if there are any.
func (f *Final) SetBacklog(inputs []Input) {
	if len(inputs) == 0 {
		return
	}

	encoded, err := encoding.Marshal(inputs)
	if err == nil { // otherwise the bytes count as lost
		f.Backlog = &Backlog{IsOpened: f.Terminal.Opened, Inputs: encoded}
	}

	f.Terminal.Opened = false
	if n := sizeOf(inputs); n > 0 {
		f.Totals.Gaps++
		f.Totals.Lost += n
	}
}

// TakeBacklog undoes SetBacklog, and returns the inputs. If it fails, their bytes still count as lost.
func (f *Final) TakeBacklog() (inputs []Input, err error) {
	if f.Backlog == nil {
		return nil, nil
	}
	if err := inputDecoding.Unmarshal(f.Backlog.Inputs, &inputs); err != nil {
		return nil, fmt.Errorf("decode backlog: %w: %v", errUnknown, err)
	}

	f.Terminal.Opened = f.Backlog.IsOpened
	f.Backlog = nil
	if n := sizeOf(inputs); n > 0 {
		f.Totals.Gaps--
		f.Totals.Lost -= n
	}
	return inputs, nil
}

func sizeOf(inputs []Input) (n uint64) {
	for _, in := range inputs {
		n += uint64(len(in.Data))
	}
	return n
}
