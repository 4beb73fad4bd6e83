package events

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/capture"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/problem"
)

// gapScene plays the incidents of the device "lock", and notes whether there was a problem after any of them.
type gapScene struct {
	GapSeries
	way         string
	outageStart time.Time // zero outside of an outage
	hadProblem  bool
}

func (s *gapScene) problems() []problem.Problem {
	if s.outageStart.IsZero() {
		return s.Problems(nil)
	}
	return s.Problems(map[string]time.Duration{"lock": time.Since(s.outageStart)})
}

func (s *gapScene) gaps(n int, interval time.Duration) {
	for i := range n {
		if i > 0 {
			time.Sleep(interval)
		}
		s.add(use.Incident{Kind: "gap", Device: "lock", Way: s.way})
		s.hadProblem = s.hadProblem || len(s.problems()) > 0
	}
}

func (s *gapScene) outageEnds(lasted time.Duration) {
	s.add(use.Incident{Kind: "outage", Device: "lock", Lasted: lasted})
	s.outageStart = time.Time{}
}

func TestGapsThatKeepComing(t *testing.T) {
	for name, play := range map[string]func(*gapScene){
		"a stream": func(s *gapScene) { s.gaps(250, 100*time.Millisecond) },
		"a poller": func(s *gapScene) { s.gaps(3, 10*time.Second) },
		"an hour":  func(s *gapScene) { s.gaps(3600, time.Second) },
		"and then an outage": func(s *gapScene) {
			s.gaps(30, time.Second)
			s.outageStart = time.Now()
			time.Sleep(5 * time.Second)
		},
		"around an outage": func(s *gapScene) {
			s.gaps(10, time.Second)
			time.Sleep(5 * time.Second)
			s.outageEnds(2 * time.Second)
			s.gaps(10, time.Second)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := &gapScene{}
				play(s)
				if got := s.problems(); len(got) != 1 || got[0].Object != "device lock" {
					t.Fatalf("the problems are %v, want one for lock", got)
				}

				time.Sleep(21 * time.Second)
				if s.gaps(1, 0); len(s.problems()) > 0 {
					t.Errorf("after 21 s without a gap, the problems are %v, want none", s.problems())
				}
			})
		})
	}
}

func TestHarmlessGapsAreNoProblem(t *testing.T) {
	for name, play := range map[string]func(*gapScene){
		"19 s of congestion": func(s *gapScene) { s.gaps(190, 100*time.Millisecond) },
		"two separate seconds": func(s *gapScene) {
			s.gaps(2, 20*time.Second)
			s.gaps(5, 100*time.Millisecond)
		},
		"a gap a minute":   func(s *gapScene) { s.gaps(10, time.Minute) },
		"a paused monitor": func(s *gapScene) { s.way = capture.SessionKind; s.gaps(60, time.Second) },
		"short outages": func(s *gapScene) {
			for range 5 {
				time.Sleep(10 * time.Second)
				s.gaps(1, 0)
				s.outageEnds(3 * time.Second)
				s.gaps(2, time.Second)
			}
		},
		"a wait that ends without an incident": func(s *gapScene) {
			s.outageStart = time.Now()
			s.gaps(30, time.Second)
			s.outageStart = time.Time{}
			s.gaps(2, time.Second)
		},
		"a long outage": func(s *gapScene) {
			s.outageStart = time.Now()
			s.gaps(120, time.Second)
			s.outageEnds(2 * time.Minute)
			s.gaps(5, time.Second)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := &gapScene{}
				if play(s); s.hadProblem {
					t.Error("there was a problem, want none")
				}
			})
		})
	}
}

func TestGapSeriesIsBounded(t *testing.T) {
	var s GapSeries
	for i := range 10 * maxGapDevices {
		s.add(use.Incident{Kind: "gap", Device: fmt.Sprint(i)})
	}
	if len(s.devices) > maxGapDevices {
		t.Errorf("it keeps %d devices, want at most %d", len(s.devices), maxGapDevices)
	}
}

// A gateway that closes idle connections causes a gap of unknown size at each reconnect.
func TestGapsOfAGateway(t *testing.T) {
	for name, test := range map[string]struct {
		gap       use.Incident
		isProblem bool
	}{
		"reconnects":           {use.Incident{HasGateway: true, Direction: "from_device"}, false},
		"lost commands":        {use.Incident{HasGateway: true, Direction: "to_device", Count: 8}, true},
		"both directions":      {use.Incident{HasGateway: true, Direction: "both"}, true},
		"counted output":       {use.Incident{HasGateway: true, Direction: "from_device", Count: 8}, true},
		"a stick that is lost": {use.Incident{Direction: "from_device"}, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			var s GapSeries
			test.gap.Kind, test.gap.Device = "gap", "lock"
			for range 5 {
				time.Sleep(12 * time.Second)
				s.add(test.gap)
			}
			if got := s.Problems(nil); (len(got) > 0) != test.isProblem {
				t.Errorf("%s: the problems are %v, want one: %v", name, got, test.isProblem)
			}
		})
	}
}
