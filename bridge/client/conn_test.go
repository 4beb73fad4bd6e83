package client_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
)

// dialed is a connection to the fake device "lock", whose max_stale is 2 s.
type dialed struct {
	*bridgetest.Fixture
	conn   net.Conn
	device *bridgetest.Port
	gaps   gaps
}

// dial opens a device, and then cancels the context, which must have no effect.
func dial(f *bridgetest.Fixture, device string, o client.PortOptions) net.Conn {
	f.T.Helper()
	ctx, cancel := context.WithCancel(f.Ctx)
	defer cancel()

	conn, err := f.Consumer(1, 0).Client.Dial(ctx, device, o)
	if err != nil {
		f.T.Fatal(err)
	}
	return conn
}

func withDialed(t *testing.T, test func(t *testing.T, d *dialed)) {
	synctest.Test(t, func(t *testing.T) {
		rule := profile.Rule{Match: profile.Match{VID: "0658"}, Name: "lock", MaxStale: 2 * time.Second}
		d := &dialed{Fixture: bridgetest.NewFixture(t, publish.Config{Policy: profile.Policy{Rules: []profile.Rule{rule}}}, bridgetest.Zwave)}
		defer d.Close()
		d.conn = dial(d.Fixture, "lock", client.PortOptions{Event: d.gaps.tell})
		defer d.conn.Close()
		d.device = d.Port(bridgetest.Zwave.Path)
		test(t, d)
	})
}

// outage cuts the path for at least length. It calls during at the start, and returns when the session has resumed.
func (d *dialed) outage(length time.Duration, during func()) {
	d.Set(func() { d.Down = true })
	d.Cut()
	synctest.Wait()
	during()

	time.Sleep(length)
	d.Set(func() { d.Down = false })
	d.Changed()
	time.Sleep(time.Second)
}

// received returns what reaches the device until nothing has arrived for a second.
func (d *dialed) received() (all []byte) {
	for {
		synctest.Wait()
		if d.device.ToDevice.Len() == 0 {
			time.Sleep(time.Second)
		}
		next, _ := bridgetest.ReadExactly(d.device.ToDevice, d.device.ToDevice.Len())
		if len(next) == 0 {
			return all
		}
		all = append(all, next...)
	}
}

// writeUntilTimeout writes more than the session can hold, and returns the bytes that Write reported as written.
func (d *dialed) writeUntilTimeout() []byte {
	d.T.Helper()
	all := bridgetest.Noise(1, 400_000)
	began := time.Now()
	_ = d.conn.SetWriteDeadline(began.Add(time.Second))
	n, err := d.conn.Write(all)
	if took := time.Since(began); !errors.Is(err, os.ErrDeadlineExceeded) || took != time.Second {
		d.T.Fatalf("blocked Write: got %v after %v, want a timeout after 1s", err, took)
	}
	_ = d.conn.SetWriteDeadline(time.Time{})

	defer clear(all) // the connection must not keep the caller's buffer
	return bytes.Clone(all[:n])
}

// wantGapAfter checks that Read returns exactly the earlier bytes, and that Read and Write then fail with ErrGap.
func (d *dialed) wantGapAfter(earlier []byte) {
	d.T.Helper()
	_ = d.conn.SetDeadline(time.Now().Add(time.Minute))
	if got, err := io.ReadAll(d.conn); !bytes.Equal(got, earlier) || !errors.Is(err, client.ErrGap) {
		d.T.Errorf("Read: got %d bytes and %v, want the %d earlier bytes and ErrGap", len(got), err, len(earlier))
	}
	for name, call := range map[string]func([]byte) (int, error){"Read": d.conn.Read, "Write": d.conn.Write} {
		if n, err := call([]byte("x")); n != 0 || !errors.Is(err, client.ErrGap) {
			d.T.Errorf("%s after the gap: got %d and %v, want 0 and ErrGap", name, n, err)
		}
	}
}

// After a replug, Read returns only the data from before the gap. The gap is also reported as an event.
func TestDialGapFromDevice(t *testing.T) {
	withDialed(t, func(t *testing.T, d *dialed) {
		_, _ = d.device.FromDevice.Write([]byte("before"))
		synctest.Wait()
		d.Unplug()
		time.Sleep(time.Second)
		d.Plug(bridgetest.Zwave)
		time.Sleep(3 * time.Second)
		_, _ = d.Port(bridgetest.Zwave.Path).FromDevice.Write([]byte("after"))

		d.gaps.want(t, client.PortEvent{Offset: 6, Unknown: true})
		d.wantGapAfter([]byte("before"))
	})
}

// A command becomes stale during an outage and is never sent. The program can still read all the data received
// before that.
func TestDialGapToDevice(t *testing.T) {
	for _, unread := range []int{0, 6, 100_000} {
		withDialed(t, func(t *testing.T, d *dialed) {
			earlier := bridgetest.Noise(1, unread)
			_, _ = d.device.FromDevice.Write(earlier)
			time.Sleep(time.Second)
			d.outage(5*time.Second, func() { _, _ = d.conn.Write([]byte("unlock")) })
			_, _ = d.device.FromDevice.Write([]byte("after"))
			synctest.Wait()

			d.wantGapAfter(earlier)
			if got := d.received(); len(got) > 0 {
				t.Errorf("the device got %q, want nothing", got)
			}
		})
	}
}

// An outage that is shorter than max_stale only delays the bytes of both directions.
func TestDialLosslessOutage(t *testing.T) {
	withDialed(t, func(t *testing.T, d *dialed) {
		d.outage(time.Second, func() {
			_, _ = d.conn.Write([]byte("ping"))
			_, _ = d.device.FromDevice.Write([]byte("pong"))
		})

		if got, err := bridgetest.ReadExactly(d.conn, 4); err != nil || string(got) != "pong" {
			t.Errorf("Read: got %q and %v, want pong", got, err)
		}
		if got := d.received(); string(got) != "ping" {
			t.Errorf("the device got %q, want ping", got)
		}
	})
}

// Two writes time out because the device or the stream is blocked. The device gets exactly the bytes that Write
// reported as written, followed by the next write.
func TestDialSendsOnlyCountedBytes(t *testing.T) {
	for _, isStreamBlocked := range []bool{false, true} {
		withDialed(t, func(t *testing.T, d *dialed) {
			if isStreamBlocked {
				d.Freeze()
			}
			want := d.writeUntilTimeout()
			_ = d.conn.SetWriteDeadline(time.Now().Add(time.Millisecond))
			if n, err := d.conn.Write([]byte("unlock")); n != 0 || !errors.Is(err, os.ErrDeadlineExceeded) {
				t.Errorf("second Write: got %d and %v, want 0 and a timeout", n, err)
			}
			if isStreamBlocked {
				d.Cut()
			}

			_ = d.conn.SetWriteDeadline(time.Time{})
			d.Running.Go(func() { _, _ = d.conn.Write([]byte("next")) })
			want = append(want, "next"...)
			if got := d.received(); !bytes.Equal(got, want) {
				t.Errorf("blocked stream %v: the device got %d bytes, want exactly the %d counted ones", isStreamBlocked, len(got), len(want))
			}
		})
	}
}

// The session is full of data that the owner has already received, and the device reads all of it during an outage.
// Data still buffered in the net.Conn must become stale, and never reach the device.
func TestDialAgeCountsFromWrite(t *testing.T) {
	withDialed(t, func(t *testing.T, d *dialed) {
		counted := d.writeUntilTimeout()
		d.Running.Go(func() { _, _ = d.conn.Write([]byte("unlock")) })
		var got []byte
		d.outage(5*time.Second, func() { got = d.received() })

		if got = append(got, d.received()...); len(got) >= len(counted) || !bytes.HasPrefix(counted, got) {
			t.Errorf("the device got %d bytes, want only the start of the %d counted ones", len(got), len(counted))
		}
		d.wantGapAfter(nil)
	})
}

// Data that waits for a busy device does not age, even during an outage.
func TestDialWaitsForBusyDevice(t *testing.T) {
	withDialed(t, func(t *testing.T, d *dialed) {
		want := d.writeUntilTimeout()
		d.outage(5*time.Second, func() {})

		if got := d.received(); !bytes.Equal(got, want) {
			t.Errorf("the device got %d bytes, want all %d", len(got), len(want))
		}
	})
}

// Large concurrent writes do not interleave.
func TestDialConcurrentWrites(t *testing.T) {
	withDialed(t, func(t *testing.T, d *dialed) {
		a, b := bridgetest.Noise(1, 100_000), bridgetest.Noise(2, 100_000)
		var writing sync.WaitGroup
		writing.Go(func() { _, _ = d.conn.Write(a) })
		writing.Go(func() { _, _ = d.conn.Write(b) })
		writing.Wait()

		if got := d.received(); !bytes.Contains(got, a) || !bytes.Contains(got, b) {
			t.Errorf("the device got %d bytes that lack a whole write, want both writes whole", len(got))
		}
	})
}

// Close delivers the bytes that a timed-out Write reported as written.
func TestDialCloseDelivers(t *testing.T) {
	withDialed(t, func(t *testing.T, d *dialed) {
		want := d.writeUntilTimeout()
		d.Running.Go(func() { d.conn.Close() })
		d.device.Pace()
		synctest.Wait()

		if got, err := bridgetest.ReadExactly(d.device.ToDevice, len(want)); err != nil || !bytes.Equal(got, want) {
			t.Errorf("the device got different bytes, with error %v, want the %d counted ones", err, len(want))
		}
	})
}

// During an outage, Close gives up after 2 s, and gap events account for every byte that Write accepted.
func TestDialCloseInOutage(t *testing.T) {
	withDialed(t, func(t *testing.T, d *dialed) {
		d.Set(func() { d.Down = true })
		d.Cut()
		counted := d.writeUntilTimeout()

		began := time.Now()
		d.conn.Close()
		lost := 0
		for _, e := range d.gaps.all {
			lost += int(e.Lost)
		}
		if took := time.Since(began); took != 2*time.Second || lost != len(counted) {
			t.Errorf("Close took %v and counted %d lost bytes, want 2s and %d", took, lost, len(counted))
		}
		if _, err := d.conn.Read(nil); !errors.Is(err, net.ErrClosed) {
			t.Errorf("Read after Close: got %v, want net.ErrClosed", err)
		}
	})
}

// Dial honours the same options as OpenPort. On a busy device, TakePolite is refused, ReadOnly cannot write, and
// the default takes the device over.
func TestDialTakesLikeOpenPort(t *testing.T) {
	withDialed(t, func(t *testing.T, d *dialed) {
		polite, err := d.Consumer(2, 0).Client.Dial(t.Context(), "lock", client.PortOptions{Take: client.TakePolite})
		if polite != nil || !errors.Is(err, client.Busy) {
			t.Errorf("polite Dial: got %v and %v, want nil and Busy", polite, err)
		}

		reader := dial(d.Fixture, "lock", client.PortOptions{ReadOnly: true})
		defer reader.Close()
		if n, err := reader.Write([]byte("x")); n != 0 || !errors.Is(err, client.Refused) {
			t.Errorf("read-only Write: got %d and %v, want 0 and Refused", n, err)
		}

		defer dial(d.Fixture, "lock", client.PortOptions{}).Close()
		_, err = d.conn.Read(make([]byte, 1))
		if !errors.Is(err, client.Kicked) && !errors.Is(err, client.Busy) {
			t.Errorf("Read of the first connection: got %v, want Kicked or Busy", err)
		}
	})
}

// A Modbus response is dropped because it misses the default deadline. That is a timeout, and not a gap.
func TestDialDroppedResponseIsNoGap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSlowBus(t)
		defer f.Close()
		conn := dial(f, "bus", client.PortOptions{})
		defer conn.Close()

		for range 2 {
			if _, err := poll(conn, 1, 3*time.Second); !errors.Is(err, os.ErrDeadlineExceeded) {
				t.Errorf("poll of a slow unit: got %v, want a timeout", err)
			}
		}
	})
}

// A Modbus response arrives after the program's read has timed out. The next request must get its own response.
func TestDialDropsAbandonedResponse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSlowBus(t)
		defer f.Close()
		conn := dial(f, "bus", client.PortOptions{AnswerWithin: 2 * time.Second})
		defer conn.Close()

		if _, err := poll(conn, 1, 500*time.Millisecond); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("first poll: got %v, want a timeout", err)
		}
		time.Sleep(5 * time.Second)
		if got, err := poll(conn, 2, 3*time.Second); err != nil || !bytes.Equal(got, registerValue(2)) {
			t.Errorf("second poll: got % x and %v, want % x", got, err, registerValue(2))
		}
	})
}

func poll(conn net.Conn, address byte, timeout time.Duration) ([]byte, error) {
	_ = conn.SetDeadline(time.Now().Add(timeout))
	if _, err := conn.Write(readRegister(address)); err != nil {
		return nil, err
	}
	return bridgetest.ReadExactly(conn, len(registerValue(address)))
}

// A connection whose device is taken fails immediately, and stays failed after the other user has left.
func TestDialTaken(t *testing.T) {
	withDialed(t, func(t *testing.T, d *dialed) {
		_, _ = d.device.FromDevice.Write([]byte("before"))
		synctest.Wait()
		other := dial(d.Fixture, "lock", client.PortOptions{})
		synctest.Wait()

		if n, err := d.conn.Write([]byte("unlock")); n != 0 || !errors.Is(err, client.Kicked) {
			t.Errorf("Write: got %d and %v, want 0 and Kicked", n, err)
		}
		_ = d.conn.SetReadDeadline(time.Now().Add(time.Millisecond))
		if got, err := io.ReadAll(d.conn); string(got) != "before" || !errors.Is(err, client.Kicked) {
			t.Errorf("Read: got %q and %v, want the earlier bytes and Kicked", got, err)
		}

		other.Close()
		time.Sleep(5 * time.Second)
		if got := d.received(); len(got) > 0 {
			t.Errorf("the device got %q, want nothing", got)
		}
	})
}

// If bytes are lost because the device is taken, a blocked call reports both the gap and its cause.
func TestDialTakenWithGap(t *testing.T) {
	withDialed(t, func(t *testing.T, d *dialed) {
		d.Running.Go(func() {
			if _, err := d.conn.Write(bridgetest.Noise(1, 400_000)); !errors.Is(err, client.Kicked) {
				t.Errorf("blocked Write: got %v, want Kicked", err)
			}
		})
		synctest.Wait()
		defer dial(d.Fixture, "lock", client.PortOptions{}).Close()
		time.Sleep(time.Second)

		if _, err := d.conn.Read(make([]byte, 1)); !errors.Is(err, client.Kicked) || !errors.Is(err, client.ErrGap) {
			t.Errorf("Read: got %v, want Kicked and ErrGap", err)
		}
	})
}

// Close fails a Write that is blocked, also if Write has already counted its last piece.
func TestDialCloseFailsBlockedWrite(t *testing.T) {
	for _, size := range []int{1000, 400_000} {
		withDialed(t, func(t *testing.T, d *dialed) {
			var (
				isClosing atomic.Bool
				writing   sync.WaitGroup
			)
			writing.Go(func() {
				var err error
				for !isClosing.Load() {
					_, err = d.conn.Write(make([]byte, size))
				}
				if !errors.Is(err, net.ErrClosed) {
					t.Errorf("blocked Write of %d bytes: got %v, want net.ErrClosed", size, err)
				}
			})

			synctest.Wait()
			isClosing.Store(true)
			d.conn.Close()
			writing.Wait()
		})
	}
}
