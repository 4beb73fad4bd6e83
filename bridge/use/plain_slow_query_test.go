package use_test

import (
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/profile"
)

const slowThink = 3 * time.Second

// The queue fills while the instrument measures, so no earlier response has shown that the link is slow.
func TestUploadBeginsDuringASlowQuery(t *testing.T) {
	const patience, quickPolls = 6 * time.Second, 6 * time.Second
	for _, isAtOwner := range []bool{true, false} {
		for start := -3 * time.Second; start <= slowThink; start += 250 * ms {
			onSite(t, profile.Rule{}, instrument, func(t *testing.T, s *site) {
				s.upload(quickPolls+start, 3*time.Second, isAtOwner)
				p := s.open("tcp")
				p.pollFor(quickPolls, scpiQueries, patience, rest)
				s.delayNextResponse(slowThink)
				p.pollFor(10*time.Second, scpiQueries, patience, rest)

				if p.failed+p.wrong > 0 {
					t.Errorf("upload %v after the query, at the owner: %t: %d failed polls and %d wrong values, want none",
						start, isAtOwner, p.failed, p.wrong)
				}
			})
		}
	}
}

// A PONG in the middle of a response must not make its rest count as stalled, since the start alone is a wrong value.
func TestSlowResponseInAnUploadIsNotCut(t *testing.T) {
	const response = "+1.23456789E-03\n"
	for think := 3900 * ms; think < 4200*ms; think += 10 * ms {
		onSite(t, profile.Rule{}, instrument, func(t *testing.T, s *site) {
			s.upload(3500*ms, ms, true)
			p := s.open("tcp")
			p.pollFor(3*time.Second, scpiQueries, time.Second, rest)

			p.write([]byte("READ?\n"))
			time.Sleep(think)
			for _, b := range response {
				s.say(string(b))
				time.Sleep(2 * ms)
			}
			if got := string(p.read(len(response), 3*time.Second)); got != "" && got != response {
				t.Errorf("after %v, the program read %q, want all of %q or nothing", think, got, response)
			}
		})
	}
}

// One stall can delay both a PING and the response. That does not show a slow link, so the response must stay withheld.
func TestStallDuringASlowQueryGivesNoWrongValue(t *testing.T) {
	const patience, longRest = slowThink + 550*ms, 3 * time.Second
	for _, length := range []time.Duration{700 * ms, 1200 * ms, 1900 * ms} {
		for start := time.Duration(0); start <= slowThink; start += 125 * ms {
			onSite(t, profile.Rule{}, instrument, func(t *testing.T, s *site) {
				s.setRoundTrip(30 * ms)
				p := s.open("tcp")
				p.pollFor(3*time.Second, scpiQueries, patience, rest)

				s.delayNextResponse(slowThink)
				time.AfterFunc(start, func() { s.stall(length) })
				p.poll(scpiQueries, patience, longRest)
				p.pollFor(3*time.Second, scpiQueries, patience, rest)
				if p.wrong > 0 {
					t.Errorf("stall of %v after %v: %d wrong values, want none", length, start, p.wrong)
				}
			})
		}
	}
}
