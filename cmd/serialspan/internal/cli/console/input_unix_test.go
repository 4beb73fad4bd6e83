//go:build unix

package console

import (
	"os"
	"testing"
	"testing/synctest"
	"time"
)

// slowPipe takes a second for each read. The user types at the end of that second.
type slowPipe struct {
	*os.File
	user *os.File
}

func (s slowPipe) Read(p []byte) (int, error) {
	time.Sleep(time.Second)
	_, _ = s.user.WriteString("new")
	return s.File.Read(p)
}

// A slow read makes input fresh only if the pipe was empty before.
func TestSlowReadKeepsTheAge(t *testing.T) {
	from, user, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer from.Close()
	defer user.Close()

	synctest.Test(t, func(t *testing.T) {
		in := timedInput{from: slowPipe{from, user}, emptyAt: time.Now()}
		_, _ = user.WriteString("unlock")
		time.Sleep(5 * time.Second)

		for _, want := range []time.Duration{6 * time.Second, 0} {
			buf := make([]byte, 100)
			n, typedAt, err := in.read(buf)
			if got := time.Since(typedAt); got != want || err != nil {
				t.Errorf("%q is %v old with the error %v, want %v", buf[:n], got, err, want)
			}
		}
	})
}
