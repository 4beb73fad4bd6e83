package members

import (
	"net/netip"
	"testing"
	"time"

	"github.com/serialspan/serialspan/mesh/roster"
)

// process simulates one agent process. It drives a claim and updates its own record, as rivals.go does.
type process struct {
	claim
	own roster.Record
	now time.Duration
}

func newProcess(start byte, epoch uint64) *process {
	return &process{claim: claim{start: roster.Start{start}}, own: roster.Record{Start: roster.Start{start}, Epoch: epoch, Sequence: 1}}
}

func (p *process) react(r reaction) {
	if r.epoch > 0 {
		p.own.Epoch, p.own.Sequence = r.epoch, 0
	}
	if r.sign {
		p.own.Sequence++
		p.own.Claim = p.forRecord(p.now)
	}
}

func (p *process) sees(s sighting) { p.react(p.observe(p.now, p.own, s)) }

func (p *process) passes(d time.Duration) {
	for end := p.now + d; p.now < end; {
		p.now += 50 * time.Millisecond
		p.react(p.tick(p.now, p.own))
	}
}

// A malicious member can replay a host's old records and lie about them. That may delay the host's start by a few
// seconds at most. Replaying a winning record must not keep the host waiting for longer than winnerTimeout.
func TestReplayedRecordsDoNotBlockAHost(t *testing.T) {
	p := newProcess(1, 200)
	for i := range 100 {
		old := newProcess(byte(100+i), uint64(100+i)).own
		old.Claim = roster.Claim{Met: true, Age: time.Hour, Rivals: []roster.StartHint{{2}}}
		p.sees(sighting{record: old, isHeld: true, isForwarded: true})
		if p.passes(time.Second); p.now > maxUnanswered*2*challengeTimeout && !p.mayServe(p.now) {
			t.Fatalf("after %v, the host still may not serve streams", p.now)
		}
	}

	winner := roster.Record{Start: roster.Start{2}, Epoch: 7, Sequence: 9, Claim: roster.Claim{Met: true, Rivals: []roster.StartHint{{1}}}}
	for i := range 2 * int(winnerTimeout/time.Second) {
		p.sees(sighting{record: winner, isHeld: true, isForwarded: true})
		if (p.state == waiting) != (i < int(winnerTimeout/time.Second)) {
			t.Fatalf("%d s after the winner's only record, the state is %d; want waiting for exactly %v", i, p.state, winnerTimeout)
		}
		p.passes(time.Second)
	}
}

// If no member forwards its challenges, a clone that cannot reach the original takes over. It must not serve
// streams before the original has had time to reclaim the identity. The clone retries with exponential backoff.
func TestCloneWithoutForwardedChallenges(t *testing.T) {
	original, clone := newProcess(1, 5), newProcess(2, 6)
	original.noteMemberMet(0)
	original.passes(time.Hour)
	for _, patience := range []time.Duration{winnerTimeout, 2 * winnerTimeout, 4 * winnerTimeout} {
		clone.sees(sighting{record: original.own, isHeld: true})
		clone.passes(challengeTimeout)
		clone.noteMemberMet(clone.now)
		if clone.passes(2 * time.Second); clone.state != active || clone.mayServe(clone.now) || clone.own.Epoch <= original.own.Epoch {
			t.Fatalf("clone: state %d, serving %v, epoch %d; want active, not serving, and an epoch above %d", clone.state, clone.mayServe(clone.now), clone.own.Epoch, original.own.Epoch)
		}

		original.sees(sighting{record: clone.own, isHeld: true})
		clone.sees(sighting{record: original.own, isHeld: true})
		clone.passes(patience - time.Second)
		if clone.state != waiting || original.state != active || original.own.Epoch <= clone.own.Epoch {
			t.Fatalf("the clone's state is %d and the original's is %d; want waiting, and active with the higher epoch", clone.state, original.state)
		}
		clone.passes(time.Second)
	}
}

// The original responds to handshakes, but not to challenges. The clone must wait for as long as those
// responses arrive.
func TestRivalThatAnswersOnlyHandshakes(t *testing.T) {
	original, clone := newProcess(1, 5), newProcess(2, 6)
	clone.sees(sighting{record: original.own, isHeld: true})
	for range 60 {
		clone.sees(sighting{record: original.own, isFromHandshake: true})
		if clone.passes(time.Second); clone.state == active {
			t.Fatalf("the clone became active after %v, although the original responds", clone.now)
		}
	}
	if clone.passes(winnerTimeout); !clone.mayServe(clone.now) {
		t.Error("the clone did not take over after the original stopped responding")
	}
}

// If two processes have nearly the same age, network delay makes each believe that it is the older one. Exactly
// one of them must yield anyway.
func TestEqualAgesAreDecided(t *testing.T) {
	for lead := -3 * time.Second; lead <= 3*time.Second; lead += 150 * time.Millisecond {
		for _, delay := range []time.Duration{50 * time.Millisecond, time.Second} {
			one, two := newProcess(1, 5), newProcess(2, 5)
			one.noteMemberMet(0)
			two.noteMemberMet(0)
			one.now, two.now = time.Minute+lead, time.Minute

			for range 12 { // both send their records at the same time
				ofOne, ofTwo := one.own, two.own
				one.passes(delay)
				two.passes(delay)
				one.sees(sighting{record: ofTwo, isHeld: true})
				two.sees(sighting{record: ofOne, isHeld: true})
			}

			if (one.state == waiting) == (two.state == waiting) || lead.Abs() > delay && (two.state == waiting) != (lead > 0) {
				t.Errorf("lead %v, delay %v: the states are %d and %d; want exactly one waiting, the younger if the lead exceeds the delay", lead, delay, one.state, two.state)
			}
		}
	}
}

func TestHadSameAddress(t *testing.T) {
	at := func(endpoints ...string) (r roster.Record) {
		for _, e := range endpoints {
			r.Endpoints = append(r.Endpoints, netip.MustParseAddrPort(e))
		}
		return r
	}

	const home, other, router = "192.168.1.10:51821", "192.168.1.30:51821", "203.0.113.1:51821"
	for _, row := range []struct {
		what         string
		earlier, own roster.Record
		seenAs       string
		same         bool
	}{
		{"the same address", at(home), at(), home, true},
		{"another address", at(home), at(other), other, false},
		{"the same bridge on both", at(home, "10.42.0.1:51821"), at(other, "10.42.0.1:51821"), other, false},
		{"the router has chosen another port", at(home, router), at(home), "203.0.113.1:7", true},
		{"another machine behind that router", at(home, router), at(other), "203.0.113.1:7", false},
		{"the same private address at another site", at(home, router), at(home), "203.0.113.2:51821", false},
		{"seen on the link", at(home), at(home), "[fe80::1]:51821", true},
		{"another temporary address", at(home, "[2001:db8::1]:51821"), at(home), "[2001:db8::2]:51821", true},
		{"another site, by IPv6", at(home, "[2001:db8::1]:51821"), at(home), "[2001:db8:1::2]:51821", false},
	} {
		if got := hadSameAddress(row.earlier, row.own, netip.MustParseAddrPort(row.seenAs)); got != row.same {
			t.Errorf("%s: hadSameAddress = %v, want %v", row.what, got, row.same)
		}
	}
}
