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
	// period is the mean time between two beacons when nothing happens; 72
	// bytes and headers each, 4 bytes/s on the link.
	period = 30 * time.Second

	// responseGap is the least time between two beacons that answer others. So neither many
	// agents that start at once nor somebody who sends recorded beacons can make us send
	// many.
	responseGap = time.Second
	// An answer waits from answerMin to answerMin + answerSpread, so that many agents on a
	// link do not all answer at the same moment.
	responseMin, responseSpread = 50 * time.Millisecond, 250 * time.Millisecond

	// settleTime is how long a new link gets until it works.
	settleTime = 100 * time.Millisecond

	// suggestAgain is how long an address is not suggested again.
	suggestAgain = 3 * time.Second

	// Suggestions per second and at once. Each costs a join handshake whose first datagram
	// has 1200 bytes, so somebody who sends recorded beacons causes 10 kB/s at most.
	suggestRate, suggestBurst = 8, 32

	// maxPeers bounds the addresses that are remembered. For a new one the address is
	// forgotten from which nothing came for longest.
	maxPeers = 256

	// maxCopies is how often the same beacon counts. It comes once by each link that two
	// hosts share and by each IP family. Somebody has recorded and sent again any further
	// copies, perhaps from a false address.
	maxCopies = 4
	// maxNonces is how many beacons are remembered at least, and twice that at most. 100
	// agents send so many in five minutes.
	maxNonces = 1024
)

// burst is the gaps between the first beacons.
var burst = [...]time.Duration{250 * time.Millisecond, time.Second, 3 * time.Second}

// Machine decides when to send a beacon, and whether to try the address that another
// agent's beacon suggests. Times are on one monotonic clock. It is not safe for
// concurrent use; make one with NewMachine.
type Machine struct {
	own    Start
	jitter func(time.Duration) time.Duration

	next, sent time.Duration
	everSent   bool
	step       int // index of the next gap in burst

	recent, older map[nonce]int // copies of beacons that came

	peers       map[netip.AddrPort]peer
	suggestions quota.Quota
}

// nonce is the beginning of a beacon's nonce, enough to know it again.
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

// Sent says that a beacon went out now.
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

// LinksChanged says that links came or changed: a burst of beacons follows.
func (m *Machine) LinksChanged(now time.Duration) {
	m.step = 0
	m.next = now + settleTime
}

// IsReplay reports whether a beacon has come so often that somebody must have recorded it
// and sent it again.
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

// Heard takes a beacon that came from an address. It returns where a member may
// be found and whether to try it now.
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

// scheduleResponse makes the next beacon come soon, for an agent that has just started.
func (m *Machine) scheduleResponse(now time.Duration) {
	at := now
	if m.everSent {
		at = max(at, m.sent+responseGap)
	}
	m.next = min(m.next, at+responseMin+m.jitter(responseSpread))
}

// evictOldest drops the peer from which nothing came for longest; of several, the one with the
// lowest address.
func (m *Machine) evictOldest() {
	oldest := slices.MinFunc(slices.Collect(maps.Keys(m.peers)), func(a, b netip.AddrPort) int {
		return cmp.Or(cmp.Compare(m.peers[a].heard, m.peers[b].heard), a.Compare(b))
	})
	delete(m.peers, oldest)
}
