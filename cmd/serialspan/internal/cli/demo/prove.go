package demo

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"syscall"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
)

// roundTripCount is the number of round trips that checkRoundTrips makes through each attachment.
const roundTripCount = 50

// checkRoundTrips makes round trips to the stick through the PTY and then through the TCP port, and prints
// their times.
func (d *demo) checkRoundTrips(ctx context.Context) error {
	pty, tcp := d.attachmentAddress(demoDevice, client.KindPTY), d.attachmentAddress(demoDevice, client.KindTCP)
	for _, attachment := range []struct {
		name, where string
		open        func() (lineConn, error)
	}{
		{"PTY", pty, func() (lineConn, error) { return os.OpenFile(pty, os.O_RDWR|syscall.O_NOCTTY|syscall.O_NONBLOCK, 0) }},
		{"TCP port", tcp, func() (lineConn, error) { return new(net.Dialer).DialContext(ctx, "tcp", tcp) }},
	} {
		if attachment.where == "" {
			continue // this system has no PTYs
		}

		start := time.Now()
		conn, err := attachment.open()
		if err != nil {
			return fmt.Errorf("test round trip: open %s: %w", attachment.name, err)
		}

		stop := context.AfterFunc(ctx, func() { conn.Close() })
		times, err := roundTrips(conn, start)
		stop()
		conn.Close()
		if err != nil {
			return fmt.Errorf("test round trip: %s: %w", attachment.name, err)
		}

		first := times[0]
		slices.Sort(times)
		fmt.Fprintf(d.Out, "round trip through the %s: PING answered %d times; first %s (including the open); median %s\n",
			attachment.name, len(times), milliseconds(first), milliseconds(times[len(times)/2]))
	}
	return nil
}

// roundTrips sends PING with a number, waits for PONG with the same number, and repeats this
// roundTripCount times. It returns the duration of each round trip. The first duration is measured from start.
func roundTrips(conn lineConn, start time.Time) ([]time.Duration, error) {
	if err := conn.SetDeadline(start.Add(demoTimeout)); err != nil {
		return nil, err
	}

	lines := bufio.NewScanner(conn)
	var times []time.Duration
	for i := range roundTripCount {
		if i > 0 {
			start = time.Now()
		}
		if _, err := fmt.Fprintf(conn, "PING %d\n", i); err != nil {
			return nil, err
		}

		want := fmt.Sprintf("PONG %d", i)
		if !lines.Scan() {
			if err := lines.Err(); err != nil {
				return nil, fmt.Errorf("wait for %q: %w", want, err)
			}
			return nil, fmt.Errorf("wait for %q: the stream ended", want)
		}
		if lines.Text() != want {
			return nil, fmt.Errorf("sent PING %d, expected %q, got %q", i, want, lines.Text())
		}
		times = append(times, time.Since(start))
	}
	return times, nil
}

func milliseconds(d time.Duration) string {
	return fmt.Sprintf("%.2f ms", float64(d.Microseconds())/1000)
}

// lineConn is an open PTY or TCP connection with deadlines.
type lineConn interface {
	io.ReadWriteCloser
	SetDeadline(time.Time) error
}
