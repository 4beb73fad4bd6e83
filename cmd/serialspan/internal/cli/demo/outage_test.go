package demo

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/mesh"
)

func TestReaderCounts(t *testing.T) {
	for name, test := range map[string]struct {
		numbers []int
		want    tally
	}{
		"complete":   {[]int{7, 8, 9}, tally{received: 3}},
		"lost":       {[]int{5, 8, 9}, tally{received: 3, lost: 2}},
		"duplicated": {[]int{7, 8, 7, 8, 9}, tally{received: 3, duplicated: 2}},
	} {
		synctest.Test(t, func(t *testing.T) {
			text := "00 W\r\n"
			for _, number := range test.numbers {
				text += fmt.Sprintf("reading %d: 400 W\r\n", number)
			}

			var r reader
			if err := r.read(strings.NewReader(text)); !errors.Is(err, io.ErrUnexpectedEOF) {
				t.Errorf("%s: read returned %v, want ErrUnexpectedEOF", name, err)
			}
			if _, ok := r.endPeriod(10); ok {
				t.Errorf("%s: reading 10 counts as received", name)
			}
			if have, _ := r.endPeriod(9); have != test.want {
				t.Errorf("%s: the tally is %+v, want %+v", name, have, test.want)
			}
		})
	}
}

// The reader's total includes finished periods, and readings lost between two periods.
func TestReaderTotal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r reader
		for _, period := range [][]int64{{1, 2, 2}, {4, 5}} {
			for _, number := range period {
				r.count(number)
			}
			r.endPeriod(0)
		}
		r.count(8)
		if have, want := r.total(), (tally{received: 5, lost: 3, duplicated: 1}); have != want {
			t.Errorf("the total is %+v, want %+v", have, want)
		}
	})
}

func TestReaderRejectsDamage(t *testing.T) {
	for _, line := range []string{"reading 1: 4", "ding 1: 400 W", "reading 1: 400 Wreading 2: 400 W"} {
		if err := new(reader).read(strings.NewReader("\r\n" + line + "\r\n")); errors.Is(err, io.ErrUnexpectedEOF) {
			t.Errorf("%q was accepted", line)
		}
	}
}

// TestMeter: the meter ignores input, and the reader measures its interval.
func TestMeter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 1050*time.Millisecond)
		defer cancel()
		host, port := net.Pipe()
		served := make(chan error, 1)
		go func() { served <- new(meter).serve(ctx, port) }()
		if _, err := io.WriteString(host, "HELP\n"); err != nil {
			t.Fatal(err)
		}
		var r reader
		ended := r.read(host)
		have, _ := r.endPeriod(10)
		if err := <-served; err != nil || have != (tally{received: 9, longestPause: 100 * time.Millisecond}) {
			t.Errorf("the tally is %+v, want 9 readings 100ms apart (meter: %v, reader: %v)", have, err, ended)
		}
	})
}

// echoSocket returns each datagram as if it came from its destination.
type echoSocket struct {
	mesh.Socket
	queue []netip.AddrPort
}

func (s *echoSocket) WriteTo(_ []byte, to netip.AddrPort, _ netip.Addr) error {
	s.queue = append(s.queue, to)
	return nil
}

func (s *echoSocket) ReadFrom([]byte) (n int, from netip.AddrPort, local netip.Addr, link int, err error) {
	if len(s.queue) == 0 {
		return 0, from, local, 0, io.EOF
	}
	from, s.queue = s.queue[0], s.queue[1:]
	return 0, from, local, 0, nil
}

func TestFirewall(t *testing.T) {
	const peer, other = "127.0.0.1:1", "127.0.0.1:2"
	for _, test := range []struct {
		atWrite, atRead string
		arrives         bool
	}{{other, other, true}, {peer, other, false}, {other, peer, false}} {
		f := firewall{Socket: new(echoSocket)}
		f.block(test.atWrite)
		if err := f.WriteTo(nil, netip.MustParseAddrPort(peer), netip.Addr{}); err != nil {
			t.Fatal(err)
		}
		f.block(test.atRead)
		if _, _, _, _, err := f.ReadFrom(nil); (err == nil) != test.arrives {
			t.Errorf("%+v: ReadFrom returned %v, want delivery = %v", test, err, test.arrives)
		}
	}
}
