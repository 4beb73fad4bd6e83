package console

import (
	"io"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
)

// blockedRead is the duration above which a read must have waited for its bytes. Not every system can tell in
// advance whether standard input has any.
const blockedRead = 100 * time.Millisecond

// timedInput reads the user's bytes together with the earliest time at which they can have been typed. The console
// does not read while it opens the device or waits for a command, and an outage can prolong both.
type timedInput struct {
	from    io.Reader
	emptyAt time.Time // when from last had no unread bytes
}

func (in *timedInput) read(p []byte) (n int, typedAt time.Time, err error) {
	began := time.Now()
	n, err = in.from.Read(p)
	ended := time.Now()

	if ended.Sub(began) > blockedRead {
		in.emptyAt = ended
	}
	typedAt = in.emptyAt
	if n < len(p) {
		in.emptyAt = ended
	}
	return n, typedAt, err
}

// agedWriter writes bytes that were typed at typedAt.
type agedWriter struct {
	port    *client.Port
	typedAt time.Time
}

func (w agedWriter) Write(p []byte) (int, error) { return w.port.WriteAged(p, time.Since(w.typedAt)) }
