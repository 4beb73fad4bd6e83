package wait

import (
	"fmt"
	"io"
	"os"
	"testing"
	"time"
)

// Read reads exactly n bytes. After Limit it returns os.ErrDeadlineExceeded, and its read of r goes on until r is
// closed. Any goroutine may call it.
//
// In virtual time it has no limit. A test may wait for hours there, and synctest reports a deadlock by itself.
func Read(r io.Reader, n int) ([]byte, error) {
	if isVirtual() {
		return readFull(r, n)
	}
	return readWithin(r, n, Limit)
}

func readWithin(r io.Reader, n int, limit time.Duration) ([]byte, error) {
	var data []byte
	done := make(chan error, 1)
	go func() {
		var err error
		data, err = readFull(r, n)
		done <- err
	}()

	select {
	case err := <-done:
		return data, err
	case <-time.After(limit):
		return make([]byte, n), fmt.Errorf("wait for %d bytes: not within %v: %w", n, limit, os.ErrDeadlineExceeded)
	}
}

func readFull(r io.Reader, n int) ([]byte, error) {
	data := make([]byte, n)
	_, err := io.ReadFull(r, data)
	return data, err
}

// CloseIfHung fails the test and closes c if the test is still running after Limit. That ends the reads and writes
// that block on c. Unlike a deadline, it cannot satisfy a test that expects a read to fail.
//
// In virtual time it does nothing, for the same reasons as in Read.
func CloseIfHung(tb testing.TB, what string, c io.Closer) {
	if !isVirtual() {
		closeAfter(tb, what, c, Limit)
	}
}

func closeAfter(tb testing.TB, what string, c io.Closer, limit time.Duration) {
	closed := make(chan struct{})
	timer := time.AfterFunc(limit, func() {
		defer close(closed)
		tb.Errorf("the test has not ended within %v, closing %s", limit, what)
		_ = c.Close() // the test may have closed it already
	})

	tb.Cleanup(func() {
		if !timer.Stop() {
			<-closed
		}
	})
}

// isVirtual reports whether the caller runs in a synctest bubble, where a time has no monotonic reading.
func isVirtual() bool {
	now := time.Now()
	return now == now.Round(0)
}
