package age_test

import (
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/kernel/readable"
	"github.com/serialspan/serialspan/bridge/internal/kernel/standstill"
	"github.com/serialspan/serialspan/bridge/internal/stream/age"
)

func wantOutageAge(t *testing.T, what string, stamp age.Stamp, want time.Duration) {
	t.Helper()
	if got := stamp.OutageAge(); got != want {
		t.Errorf("the outage age of %s is %v, want %v", what, got, want)
	}
}

func outage(clock *age.Clock, length time.Duration) {
	clock.BeginOutage(0)
	time.Sleep(length)
	clock.EndOutage()
}

// An outage counts from its true start, and only once. The time around it does not count.
func TestOnlyOutagesCount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clock := age.NewClock(nil)
		before := clock.Now()
		time.Sleep(time.Hour)
		wantOutageAge(t, "bytes without an outage", before, 0)

		during := clock.Now()
		time.Sleep(time.Second)
		clock.BeginOutage(2 * time.Second)
		time.Sleep(3 * time.Second)
		wantOutageAge(t, "bytes in an outage", before, 5*time.Second)

		clock.EndOutage()
		clock.BeginOutage(time.Second)
		clock.EndOutage()
		time.Sleep(time.Hour)
		wantOutageAge(t, "bytes from before the outage", before, 5*time.Second)
		wantOutageAge(t, "bytes from before its detection", during, 4*time.Second)
		wantOutageAge(t, "later bytes", clock.Now(), 0)
	})
}

// The Clock merges old outages and suspends to limit its memory, but never forgets their time.
func TestManyOutagesAndSuspends(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var slept time.Duration
		clock := age.NewClock(func() time.Duration { return slept })
		first, last := clock.Now(), clock.Now()
		for range 1000 {
			last = clock.Now()
			time.Sleep(time.Millisecond)
			slept += time.Minute
			outage(clock, time.Second)
		}

		if got, least := first.OutageAge(), 1000*61*time.Second; got < least {
			t.Errorf("the age of the first bytes is %v, want at least %v", got, least)
		}
		wantOutageAge(t, "the last bytes", last, 61*time.Second)
	})
}

// Bytes that piled up while the reader was away stay old until it has emptied the buffer.
func TestSourceDrainsUntilEmpty(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clock := age.NewClock(nil)
		var isEmpty atomic.Bool
		source := age.NewSource(clock.Inherit(time.Second), age.PTYCapacity, isEmpty.Load)
		outage(clock, time.Minute)

		for range 3 {
			source.BeginRead()
			wantOutageAge(t, "buffered bytes", source.EndRead(), 61*time.Second)
			time.Sleep(time.Second)
		}

		isEmpty.Store(true)
		source.BeginRead()
		outage(clock, time.Minute)
		wantOutageAge(t, "bytes for which the reader waited", source.EndRead(), 0)
	})
}

// The process is paused during a read, which returns long after the pause. Only the buffer can tell whether the
// reader was slow to wake up, or the program wrote late.
func TestSourceAfterPause(t *testing.T) {
	const pause = 10 * time.Second
	for name, c := range map[string]struct {
		isEmptyAfterPause bool
		want              time.Duration
	}{
		"bytes from the pause": {false, pause},
		"later bytes":          {true, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			clock := age.NewClock(nil)
			resumes := time.Now().Add(pause)
			defer clock.Start(standstill.WithHold(t.Context(), func() { time.Sleep(time.Until(resumes)) }))()
			source := age.NewSource(clock.Now(), age.PTYCapacity, func() bool { return c.isEmptyAfterPause })

			source.BeginRead()
			time.Sleep(pause + 500*time.Millisecond)
			wantOutageAge(t, name, source.EndRead(), c.want)
		})
	}
}

// The process wakes late for a tick while its reader is idle. That must not age the bytes that are written later.
func TestIdleSourceAfterShortPause(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct{ late, idle time.Duration }{
		{20 * ms, 12 * time.Second}, {50 * ms, ms}, {50 * ms, 12 * time.Second}, {999 * ms, ms}, {1500 * ms, time.Minute}, {400 * ms, 24 * time.Hour},
	} {
		synctest.Test(t, func(t *testing.T) {
			clock := age.NewClock(nil)
			resumes := time.Now().Add(time.Second + c.late)
			defer clock.Start(standstill.WithHold(t.Context(), func() { time.Sleep(time.Until(resumes)) }))()
			source := age.NewSource(clock.Now(), age.PTYCapacity, func() bool { return true })

			source.BeginRead()
			time.Sleep(time.Until(resumes) + c.idle)
			if got, _ := source.EndRead().AgeRange(); got != 0 {
				t.Errorf("bytes from %v after a tick that was %v late are %v old, want 0", c.idle, c.late, got)
			}
		})
	}
}

// Bytes that are in the buffer after a short pause may have been written at its start.
func TestBytesFromShortPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const late = 400 * time.Millisecond
		clock := age.NewClock(nil)
		resumes := time.Now().Add(time.Second + late)
		defer clock.Start(standstill.WithHold(t.Context(), func() { time.Sleep(time.Until(resumes)) }))()
		source := age.NewSource(clock.Now(), age.PTYCapacity, func() bool { return false })

		source.BeginRead()
		time.Sleep(time.Until(resumes) + time.Millisecond)
		if got, _ := source.EndRead().AgeRange(); got != late+time.Millisecond {
			t.Errorf("the bytes are %v old, want %v", got, late+time.Millisecond)
		}
	})
}

// A program keeps its buffer full after an outage. Only as many bytes as the buffer can have held must be old.
func TestSourceThatIsNeverEmpty(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const capacity = 100
		clock := age.NewClock(nil)
		source := age.NewSource(clock.Now(), capacity, func() bool { return false })
		source.Count(30)
		outage(clock, time.Minute)

		old := 0
		for range 10 * capacity {
			source.BeginRead()
			if source.EndRead().OutageAge() > 0 {
				old++
			}
			source.Count(1)
		}
		if old < capacity || old > 2*capacity {
			t.Errorf("%d bytes count as old, want %d to %d", old, capacity, 2*capacity)
		}
	})
}

// stallingConn is a connection whose reader loses the CPU right after it has taken the bytes.
type stallingConn struct{ *net.TCPConn }

func (c stallingConn) Read(p []byte) (int, error) {
	defer time.Sleep(200 * time.Millisecond)
	return c.TCPConn.Read(p)
}

// The socket is empty while its reader is stalled with old bytes. They must stay old.
func TestStalledReader(t *testing.T) {
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()

	program, err := net.Dial("tcp", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer program.Close()

	conn, err := listener.AcceptTCP()
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()

	_, _ = program.Write([]byte("unlock"))
	readable.Await(conn)
	source := age.NewSocketSource(age.NewClock(nil).Inherit(time.Minute), conn)
	_, written, _ := source.ReadSocket(stallingConn{conn}, make([]byte, 100))
	wantOutageAge(t, "the bytes", written, time.Minute)
}
