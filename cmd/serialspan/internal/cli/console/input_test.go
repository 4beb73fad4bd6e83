package console

import (
	"io"
	"testing"
	"testing/synctest"
	"time"
)

// The console does not read for ten seconds. All input from that time counts as old, and later input as fresh.
func TestTimedInput(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		from, user := io.Pipe()
		in := timedInput{from: from, emptyAt: time.Now()}
		go func() {
			_, _ = io.WriteString(user, "unlock")
			time.Sleep(time.Minute)
			_, _ = io.WriteString(user, "new")
		}()
		time.Sleep(10 * time.Second)

		for _, want := range []time.Duration{10 * time.Second, 10 * time.Second, 0} {
			buf := make([]byte, 4)
			n, typedAt, err := in.read(buf)
			if got := time.Since(typedAt); got != want || err != nil {
				t.Errorf("%q is %v old with the error %v, want %v", buf[:n], got, err, want)
			}
		}
	})
}
