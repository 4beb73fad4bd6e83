package bridgetest

import (
	"io"
	"time"
)

// CopyDelayed copies data with a fixed delay, to simulate network latency.
func CopyDelayed(to io.WriteCloser, from io.Reader, by time.Duration) {
	CopyQueued(to, from, func() time.Duration { return by })
}

// CopyQueued is like CopyDelayed, but calls delay for each piece of data.
func CopyQueued(to io.WriteCloser, from io.Reader, delay func() time.Duration) {
	type piece struct {
		at time.Time
		b  []byte
	}

	pieces := make(chan piece, 4096)
	go func() {
		defer close(pieces)
		for {
			buf := make([]byte, 4096)
			n, err := from.Read(buf)
			if n > 0 {
				pieces <- piece{time.Now().Add(delay()), buf[:n]}
			}
			if err != nil {
				return
			}
		}
	}()

	for p := range pieces {
		<-time.After(time.Until(p.at))
		_, _ = to.Write(p.b)
	}
	_ = to.Close()
}
