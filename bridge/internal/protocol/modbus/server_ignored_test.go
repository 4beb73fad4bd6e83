package modbus_test

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/protocol/modbus"
)

// pickyServer is a standard-compliant server, except that it ignores reads of certain addresses.
type pickyServer struct {
	serverBus
	ignores      []byte
	isConstant   bool // all registers hold 0
	isUnnumbered bool
}

func (s *pickyServer) value(address byte) []byte {
	if s.isConstant {
		return valueOf(1, 0)
	}
	return valueOf(1, address)
}

func (s *pickyServer) tick() {
	if s.wire.NeedsRedial() {
		s.reopen(150 * ms)
	}
	s.pass(30 * ms)
	number, read, size, _ := modbus.ParseTCP(s.sent)
	if s.isUnnumbered {
		number = 0
	}
	s.sent = nil
	if size > 0 && !slices.Contains(s.ignores, read[3]) {
		s.hear(0, modbus.TCP(number, s.value(read[3])))
	}
}

// poll reads five registers in turn, like a client that disconnects after a 3 s timeout.
func (s *pickyServer) poll(t *testing.T, lasts, pause time.Duration) (rounds int, values [5]int) {
	for end := s.now + lasts; s.now < end; rounds++ {
		for address := range byte(len(values)) {
			s.answer = nil
			s.add("a", 1, readOf(1, address, 1))
			for timeout := s.now + 3*time.Second; s.answer == nil && s.now < timeout; {
				s.tick()
			}

			if bytes.Equal(s.answer, s.value(address)) {
				values[address]++
			} else if s.answer != nil {
				t.Fatalf("at %v, read of address %d = % x, want % x", s.now, address, s.answer, s.value(address))
			}
			s.leaves(0, "a")
		}

		for next := s.now + pause; s.now < next; {
			s.tick()
		}
	}
	return rounds, values
}

// When a server ignores one register, reads of the others must still succeed in most rounds. The ignored register
// must be read again once the server recovers.
func TestIgnoredRegister(t *testing.T) {
	for name, test := range map[string]struct {
		server pickyServer
		pause  time.Duration
	}{
		"one":             {pickyServer{ignores: []byte{2}}, time.Second},
		"two in a row":    {pickyServer{ignores: []byte{1, 2}}, time.Second},
		"two apart":       {pickyServer{ignores: []byte{1, 3}}, time.Second},
		"slow polling":    {pickyServer{ignores: []byte{2}}, 15 * time.Second},
		"equal values":    {pickyServer{ignores: []byte{2}, isConstant: true}, time.Second},
		"without numbers": {pickyServer{ignores: []byte{2}, isUnnumbered: true}, time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			s := &test.server
			s.serverBus = newServerBus()

			rounds, values := s.poll(t, 20*time.Minute, test.pause)
			t.Logf("%d rounds, values by address: %v", rounds, values)
			for address, n := range values {
				if !slices.Contains(s.ignores, byte(address)) && n < rounds*3/4 {
					t.Errorf("address %d was read in %d of %d rounds, want at least 75%%", address, n, rounds)
				}
			}
			if all := s.Faults(s.now); len(all) != 1 || all[0].Kind != modbus.Ignores || !slices.Contains(s.ignores, all[0].Request[3]) {
				t.Errorf("faults = %+v, want one Ignores fault for an ignored address", all)
			}

			s.ignores = nil
			s.poll(t, 130*time.Second, test.pause)
			if rounds, values = s.poll(t, time.Minute, test.pause); slices.Min(values[:]) != rounds || len(s.Faults(s.now)) > 0 {
				t.Errorf("after recovery: %d rounds, values %v, faults %+v; want every read to succeed and no faults", rounds, values, s.Faults(s.now))
			}
		})
	}
}

func TestOutageSkipsNoRead(t *testing.T) {
	s := &pickyServer{serverBus: newServerBus()}
	for range 3 {
		s.ignores = []byte{0, 1, 2, 3, 4}
		s.poll(t, 5*time.Minute, time.Second)
		s.ignores = nil
		s.poll(t, 20*time.Second, time.Second)
		if slices.ContainsFunc(s.Faults(s.now), func(f modbus.Fault) bool { return f.Kind == modbus.Ignores }) {
			t.Fatalf("a read is skipped at %v", s.now)
		}
	}
}
