package slot

import (
	"errors"
	"os"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/chans"
)

// WriteFor is like Write, but returns without an error after the duration d, or when the port or the holder has
// changed. So the caller can decide again whether to write the rest. isPresent is false if the time was spent without
// a working port.
func (w *Writer) WriteFor(p []byte, d time.Duration) (n int, isPresent bool, err error) {
	s, expired := w.slot, w.expiry.passed()
	port, changed, _ := s.begin(w, d)
	if chans.IsClosed(expired) {
		s.finish(w, port, 0, expired, nil)
		return 0, false, os.ErrDeadlineExceeded
	}
	if s.isStuck(w) {
		s.finish(w, port, 0, expired, nil)
		return 0, true, ErrStuck
	}
	if w.isObsolete() {
		s.finish(w, port, 0, expired, nil)
		return 0, false, ErrStale
	}

	if port == nil {
		isPresent = s.isWritable() // another writer holds the slot
	} else {
		n, err = port.Write(p)
		s.finish(w, port, n, expired, err)
		if err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
			return n, true, nil
		}
	}

	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-changed:
	case <-expired:
	case <-timer.C:
	}
	return n, isPresent, nil
}
