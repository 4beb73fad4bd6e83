package wait

import (
	"errors"
	"io"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestRealTimeIsNotVirtual(t *testing.T) {
	if isVirtual() {
		t.Error("real time counts as virtual, so reads have no limit")
	}
}

func TestRead(t *testing.T) {
	if data, err := Read(strings.NewReader("PONG 1"), 4); string(data) != "PONG" || err != nil {
		t.Errorf("Read = %q, %v, want PONG", data, err)
	}
	if _, err := Read(strings.NewReader("PO"), 4); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("Read of a short input = %v, want ErrUnexpectedEOF", err)
	}

	silent, _ := io.Pipe()
	defer silent.Close()
	if _, err := readWithin(silent, 4, time.Millisecond); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("read of a silent pipe = %v, want ErrDeadlineExceeded", err)
	}
}

func TestNoLimitInVirtualTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, w := io.Pipe()
		CloseIfHung(t, "the pipe", r)
		time.AfterFunc(10*Limit, func() { _, _ = io.WriteString(w, "late") })

		if data, err := Read(r, 4); string(data) != "late" || err != nil {
			t.Errorf("Read = %q, %v, want late", data, err)
		}
	})
}

// failureCounter is a testing.TB that counts calls of Errorf instead of failing the real test.
type failureCounter struct {
	testing.TB
	failures int
}

func (c *failureCounter) Errorf(string, ...any) { c.failures++ }

func TestCloseIfHung(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		counter, began := &failureCounter{TB: t}, time.Now()
		silent, _ := io.Pipe()
		closeAfter(counter, "the pipe", silent, Limit)

		_, err := silent.Read(make([]byte, 1))
		if took := time.Since(began); !errors.Is(err, io.ErrClosedPipe) || took != Limit || counter.failures != 1 {
			t.Errorf("Read = %v after %v with %d failures, want ErrClosedPipe after %v with 1", err, took, counter.failures, Limit)
		}
	})
}
