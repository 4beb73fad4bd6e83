package join

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"io"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/quota"
	"github.com/serialspan/serialspan/mesh/roster"
)

// The first bytes of messages 1, 2 and 3.
const (
	TypeFirst  = 5 // joiner to member
	TypeSecond = 6 // member to joiner
	TypeThird  = 7 // joiner to member
)

// Config is what a Machine needs. The functions are called with the machine's
// mutex held: they must not call the machine.
type Config struct {
	// Secret is the cluster's secret. Required; SetKeys replaces its key.
	Secret identity.Secret
	// Private is the WireGuard key of this start. Required; Rekey replaces it.
	Private identity.WireGuardPrivate
	// Record returns this node's newest record. It must contain the public key of
	// Private, or of the last Rekey. Required.
	Record func() roster.Signed
	// Held returns the newest record that this node holds of another. Default: none.
	Held func(identity.NodeID) (roster.Signed, bool)
	// HeldState says what this node thinks of the process that made that record. Default:
	// HeldUnknown.
	HeldState func(identity.NodeID) HeldState
	// Starting reports whether this node has yet to learn which record the members hold of it.
	// Default: it has not.
	Starting func() bool
	// Admit reports whether a node that holds the secret may be a member. It is called for
	// joiners, and for the members that this node joins through. Default: all may.
	Admit func(identity.NodeID) bool
	// Removed reports whether a node was removed from the cluster. Default:
	// none was.
	Removed func(identity.NodeID) bool
	// Former reports whether a node was a member while an older secret was in use. Only
	// such nodes may join with an older secret. Default: none was.
	Former func(identity.NodeID) bool
	// Current returns the secret in use, which guests get. Default: Secret.
	Current func() identity.Secret
	// Rand gives random bytes. Default: crypto/rand.
	Rand io.Reader
}

// Peer is the other side of a completed handshake. It has proved that it holds the
// secret, the identity key of Record and the WireGuard key in it.
type Peer struct {
	Record          roster.Signed  // its record; we may hold a newer one
	Addr            netip.AddrPort // where its last message came from
	SeenAs          netip.AddrPort // from which address it saw our message come; zero: unknown
	TheirRecordOfUs *roster.Signed // the newest record that it holds of us, if not the one that we sent; else nil
	TakesUsFor      HeldState      // what it thinks of the process that made that record
	Initiator       bool           // we began the handshake
	Old             bool           // the join key was of a secret that is not in use any more
}

// HeldState says what a member thinks of an earlier process of the joiner, whose record it holds.
type HeldState uint64

// The values are those on the wire.
const (
	HeldUnknown HeldState = iota // the member does not say
	HeldAsked                    // it may run, and the member passes questions on to it
	HeldDead                     // it has stopped answering
)

// Joiner is the sender of a message 1. It holds the secret, but has not proved that Record is its own.
type Joiner struct {
	Record   roster.Signed // that it has sent
	Starting bool          // see Config.Starting
	Old      bool          // the join key is of a secret that is not in use any more
}

// Result says what to do after a datagram. It is zero if there is nothing to do, as for a
// datagram that does not open.
type Result struct {
	Reply   []byte  // to send to where the datagram came from
	Joiner  *Joiner // Reply is message 2 for this joiner
	Done    *Peer   // a handshake is complete with this peer
	Refused error   // a *RefusedError: the sender holds the secret, but one side refused the other
	Guest   string  // name of a guest that gets the cluster secret by Reply
}

// SourceJunk says how many datagrams from one source did not open.
type SourceJunk struct {
	Source netip.Prefix // an IPv4 address or an IPv6 /64
	Junk   uint64
}

// Stats counts datagrams since New.
type Stats struct {
	Begun     uint64 // handshakes begun here
	Answered  uint64 // first messages answered, refusals included
	Completed uint64 // handshakes done, either side
	Refused   uint64 // opened, but refused by either side
	Junk      uint64 // did not open or had no valid form: from a stranger, or with another secret
	Replayed  uint64 // messages 1 that were answered before
	Repeated  uint64 // messages 2 and 3 that came again
	Stray     uint64 // messages 2 and 3 that belong to no handshake under way
	Limited   uint64 // dropped because of a rate limit or a full table
	// Sources are the latest 1024 sources at most, those with most junk first. A source
	// is left out if it has completed a handshake since its last junk, or sent none for junkMemory.
	Sources []SourceJunk
}

// Machine runs the join handshakes of one node, both sides. It is safe for
// concurrent use: one mutex guards all of it.
type Machine struct {
	mu           sync.Mutex
	config       Config
	keys         []Key                     // the first is the one in use
	outgoing     map[handshakeID]*outgoing // we are the joiner
	incoming     map[handshakeID]*incoming // we are the member
	sources      *lru[netip.Prefix, source]
	lastExpire   time.Duration // when Expire was last called
	answeredKeys *lru[[16]byte, struct{}]
	opens        quota.Quota
	responses    quota.Quota
	stats        Stats

	invitations []*invitation // the oldest first
}

// handshakeID finds a handshake in the tables of the side that drew it.
type handshakeID [4]byte

// source has the rates and the junk count of one source.
type source struct {
	opens, responses quota.Quota
	junk             uint64
	junkAt           time.Duration // of the last junk, by Machine.expired
}

// junkMemory is how long junk of a source is reported. A node with another secret tries again
// twice a minute.
const junkMemory = 3 * time.Minute

// New makes the machine of one node. It panics without Config.Record.
func New(config Config) *Machine {
	if config.Record == nil {
		panic("join: Config.Record is required")
	}
	if config.Held == nil {
		config.Held = func(identity.NodeID) (roster.Signed, bool) { return roster.Signed{}, false }
	}
	if config.HeldState == nil {
		config.HeldState = func(identity.NodeID) HeldState { return HeldUnknown }
	}
	if config.Starting == nil {
		config.Starting = func() bool { return false }
	}
	if config.Admit == nil {
		config.Admit = func(identity.NodeID) bool { return true }
	}
	if config.Removed == nil {
		config.Removed = func(identity.NodeID) bool { return false }
	}
	if config.Former == nil {
		config.Former = func(identity.NodeID) bool { return false }
	}
	if config.Current == nil {
		config.Current = func() identity.Secret { return config.Secret }
	}
	if config.Rand == nil {
		config.Rand = rand.Reader
	}
	return &Machine{
		config:       config,
		keys:         []Key{{Number: config.Secret.KeyNumber, PSK: config.Secret.JoinKey()}},
		outgoing:     make(map[handshakeID]*outgoing),
		incoming:     make(map[handshakeID]*incoming),
		sources:      newLRU[netip.Prefix, source](maxSources),
		answeredKeys: newLRU[[16]byte, struct{}](maxAnsweredKeys),
	}
}

// Rekey sets another WireGuard key for new handshakes. From now on Config.Record must
// return a record with that key. Rekey forgets the handshakes under way, because they
// would give the peer the old key: begin them again.
func (m *Machine) Rekey(private identity.WireGuardPrivate) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.config.Private = private
	maps.DeleteFunc(m.outgoing, func(_ handshakeID, out *outgoing) bool { return out.third == nil })
	maps.DeleteFunc(m.incoming, func(_ handshakeID, p *incoming) bool { return p.handshake != nil })
}

// Handle handles a datagram of type 5, 6 or 7. now is the time since the process
// started. It does not keep datagram. The caller must send Result.Reply to from.
func (m *Machine) Handle(now time.Duration, from netip.AddrPort, datagram []byte) Result {
	m.mu.Lock()
	defer m.mu.Unlock()
	from = netip.AddrPortFrom(from.Addr().Unmap(), from.Port())
	src := m.source(from)
	if len(datagram) == 0 || len(datagram) > FirstLen {
		return m.junk(src)
	}
	switch datagram[0] {
	case TypeFirst:
		return m.handleFirst(now, from, src, datagram)
	case TypeSecond:
		return m.handleSecond(now, from, src, datagram)
	case TypeThird:
		return m.handleThird(now, from, src, datagram)
	}
	return m.junk(src)
}

// Expire forgets the handshakes that are older than Lifetime. It returns, sorted, the
// addresses that did not answer our message 1, except those that answered a later one.
// Call it about once a second.
func (m *Machine) Expire(now time.Duration) []netip.AddrPort {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.lastExpire = now
	m.expireIncoming(now)
	var silent []netip.AddrPort
	for id, out := range m.outgoing {
		if now-out.at < Lifetime {
			continue
		}
		delete(m.outgoing, id)
		if out.third == nil {
			silent = append(silent, out.to)
		}
	}
	for _, out := range m.outgoing {
		if out.third != nil {
			silent = slices.DeleteFunc(silent, func(a netip.AddrPort) bool { return a == out.to })
		}
	}
	slices.SortFunc(silent, netip.AddrPort.Compare)
	return slices.Compact(silent)
}

func (m *Machine) expireIncoming(now time.Duration) {
	maps.DeleteFunc(m.incoming, func(_ handshakeID, p *incoming) bool { return now-p.at >= Lifetime })
}

// Stats returns the counts so far.
func (m *Machine) Stats() Stats {
	m.mu.Lock()
	defer m.mu.Unlock()
	stats := m.stats
	m.sources.each(func(prefix netip.Prefix, s *source) {
		if s.junk > 0 && m.lastExpire-s.junkAt < junkMemory {
			stats.Sources = append(stats.Sources, SourceJunk{prefix, s.junk})
		}
	})
	slices.SortStableFunc(stats.Sources, func(a, b SourceJunk) int { return cmp.Compare(b.Junk, a.Junk) })
	return stats
}

// source returns the entry for the source of a datagram.
func (m *Machine) source(from netip.AddrPort) *source {
	bits := 64
	if from.Addr().Is4() {
		bits = 32
	}
	prefix, _ := from.Addr().Prefix(bits) // the zero Prefix for the zero Addr
	s, _ := m.sources.use(prefix)
	return s
}

// mayOpen reports whether the rate limits allow to try to open a datagram, and counts it.
func (m *Machine) mayOpen(now time.Duration, src *source) bool {
	return src.opens.Take(now, 1, openRatePerSource, openBurstPerSource) && m.opens.Take(now, 1, openRate, openBurst)
}

// mayRespond reports whether the rate limits allow to answer a message 1, and counts it.
func (m *Machine) mayRespond(now time.Duration, src *source) bool {
	return src.responses.Take(now, 1, responseRatePerSource, responseBurstPerSource) && m.responses.Take(now, 1, responseRate, responseBurst)
}

func (m *Machine) junk(src *source) Result {
	m.stats.Junk++
	src.junk++
	src.junkAt = m.lastExpire
	return Result{}
}

func (m *Machine) stray() Result {
	m.stats.Stray++
	return Result{}
}

func (m *Machine) limited() Result {
	m.stats.Limited++
	return Result{}
}

// refuse counts a refusal and returns it. reply tells the peer of it; nil: the peer gets no
// answer.
func (m *Machine) refuse(reply []byte, err *RefusedError) Result {
	m.stats.Refused++
	return Result{Reply: reply, Refused: err}
}

// random fills b; it fails only if Config.Rand does.
func (m *Machine) random(b []byte) error {
	if _, err := io.ReadFull(m.config.Rand, b); err != nil {
		return fmt.Errorf("read random bytes: %w", err)
	}
	return nil
}

// ownRecord returns this node's record. ok is false if it does not contain our
// WireGuard key.
func (m *Machine) ownRecord() (roster.Signed, bool) {
	own := m.config.Record()
	return own, own.Record().WireGuard == m.config.Private.Public()
}
