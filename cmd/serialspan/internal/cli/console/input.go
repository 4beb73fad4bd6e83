package console

import (
	"io"
	"time"
)

// blockedRead is the duration above which a read counts as having waited for its bytes, unless hasUnread has seen
// them before. Not every system can tell that.
const blockedRead = 100 * time.Millisecond

// inputCapacity is the most that a pipe or a terminal buffers.
const inputCapacity = 1 << 20

// timedInput reads the user's bytes together with the earliest time at which they can have been typed. The console
// does not read while it opens the device or waits for a command, and an outage can prolong both.
type timedInput struct {
	from    io.Reader
	emptyAt time.Time // when from last had no unread bytes

	// An endless input is never empty. But once inputCapacity bytes have been read since countedSince, the others
	// must be newer than that.
	counted      int
	countedSince time.Time
}

func (in *timedInput) read(p []byte) (n int, typedAt time.Time, err error) {
	wasReady := hasUnread(in.from) // on a busy host, even such a read can take long
	began := time.Now()
	n, err = in.from.Read(p)
	ended := time.Now()

	if !wasReady && ended.Sub(began) > blockedRead {
		in.emptyAt = ended
	}
	typedAt = in.emptyAt
	if n < len(p) {
		in.emptyAt = ended
	}

	in.counted += n
	if in.counted >= inputCapacity {
		if in.countedSince.After(in.emptyAt) {
			in.emptyAt = in.countedSince
		}
		in.counted = 0
		in.countedSince = ended
	}
	return n, typedAt, err
}
