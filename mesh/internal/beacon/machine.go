package beacon

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/serialspan/serialspan/mesh/internal/quota"
)

const (
	// period is the mean interval between beacons in the steady state. Each beacon has 72 bytes plus
	// headers, which makes about 4 bytes per second on the link.
	period = 30 * time.Second

	// responseGap is the minimum time between our last beacon and one that responds to a new agent. It
	// limits how much we send when many agents start together, or when an attacker replays beacons.
	responseGap = time.Second
	// A response is delayed by responseMin plus a random part of responseSpread, so that the agents on
	// a link do not all respond at the same moment.
	responseMin, responseSpread = 50 * time.Millisecond, 250 * time.Millisecond

	// settleTime is how long we wait for a new link to become usable.
	settleTime = 100 * time.Millisecond

	// suggestAgain is the minimum interval between two suggestions of the same address.
	suggestAgain = 3 * time.Second

	// Suggestions are limited to suggestRate per second, with bursts of suggestBurst. Each one starts a
	// join handshake whose first datagram has 1200 bytes, so replayed beacons can cause at most 10 kB/s
	// of traffic.
	suggestRate, suggestBurst = 8, 32

	// maxPeers is the maximum number of addresses that are remembered. A new address replaces the one
	// that has been silent for longest.
	maxPeers = 256

	// maxCopies is how many times the same beacon is accepted. A beacon arrives once for each IP family
	// on each link that two hosts share. Further copies must be replays, possibly from a forged
	// address.
	maxCopies = 4
	// The machine remembers between maxNonces and twice that many beacons. A hundred agents send
	// maxNonces beacons in five minutes.
	maxNonces = 1024
)

// burst lists the intervals between the first beacons.
var burst = [...]time.Duration{250 * time.Millisecond, time.Second, 3 * time.Second}

// Machine decides when to send a beacon, and whether to try the address that another
// agent's beacon suggests. Times are on one monotonic clock. It is not safe for
// concurrent use; make one with NewMachine.
type Machine struct {
	own    Start
	jitter func(time.Duration) time.Duration

	next, sent time.Duration
	everSent   bool
	step       int // index of the next interval in burst

	recent, older map[nonce]int // how many times each beacon has arrived, in two generations

	peers       map[netip.AddrPort]peer
	suggestions quota.Quota
}

// nonce is the start of a beacon's nonce, which is enough to recognise the beacon.
type nonce [16]byte

type peer struct {
	start            Start
	suggested, heard time.Duration
}

// NewMachine returns a machine whose first beacon is due at time 0. jitter(d)
// returns a random duration in [0, d).
func NewMachine(own Start, jitter func(d time.Duration) time.Duration) *Machine {
	return &Machine{own: own, jitter: jitter, peers: make(map[netip.AddrPort]peer)}
}

// Next returns when the next beacon is due.
func (m *Machine) Next() time.Duration { return m.next }

// Sent records that a beacon has just been sent, and schedules the next one.
func (m *Machine) Sent(now time.Duration) {
	m.sent = now
	m.everSent = true
	if m.step < len(burst) {
		m.next = now + burst[m.step]
		m.step++
		return
	}
	m.next = now + period*3/4 + m.jitter(period/2)
}

// LinksChanged schedules a burst of beacons. Call it when a link has appeared or changed.
func (m *Machine) LinksChanged(now time.Duration) {
	m.step = 0
	m.next = now + settleTime
}

// IsReplay counts the arrival of a beacon. It reports whether the beacon has arrived so often that it
// must be a replay.
func (m *Machine) IsReplay(datagram []byte) bool {
	n := nonce(datagram)
	if len(m.recent) >= maxNonces {
		m.recent, m.older = nil, m.recent
	}
	if m.recent == nil {
		m.recent = make(map[nonce]int)
	}
	if _, known := m.recent[n]; !known {
		m.recent[n] = m.older[n]
	}
	m.recent[n]++
	return m.recent[n] > maxCopies
}

// Heard processes a beacon that arrived from an address. It returns the address and port of the
// possible member, and whether to try a handshake with it now.
func (m *Machine) Heard(now time.Duration, from netip.Addr, h Hello) (netip.AddrPort, bool) {
	if h.Start == m.own {
		return netip.AddrPort{}, false
	}

	where := netip.AddrPortFrom(from, h.Port)
	p, known := m.peers[where]
	started := !known || p.start != h.Start
	if known {
		p.heard = now
		m.peers[where] = p
	}

	wasJustSuggested := !started && now-p.suggested < suggestAgain
	if wasJustSuggested || !m.suggestions.Take(now, 1, suggestRate, suggestBurst) {
		return netip.AddrPort{}, false
	}

	if started {
		m.scheduleResponse(now)
	}
	if !known && len(m.peers) >= maxPeers {
		m.evictOldest()
	}
	m.peers[where] = peer{start: h.Start, suggested: now, heard: now}
	return where, true
}

// scheduleResponse brings the next beacon forward, so that an agent that has just started finds us
// quickly.
func (m *Machine) scheduleResponse(now time.Duration) {
	at := now
	if m.everSent {
		at = max(at, m.sent+responseGap)
	}
	m.next = min(m.next, at+responseMin+m.jitter(responseSpread))
}

// evictOldest removes the peer that has been silent for longest. On a tie, it removes the one with the
// lowest address.
func (m *Machine) evictOldest() {
	oldest := slices.MinFunc(slices.Collect(maps.Keys(m.peers)), func(a, b netip.AddrPort) int {
		return cmp.Or(cmp.Compare(m.peers[a].heard, m.peers[b].heard), a.Compare(b))
	})
	delete(m.peers, oldest)
}
