package join

import (
	"bytes"
	"fmt"
	"maps"
	"net/netip"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/roster"
)

// minSecond is the minimum length of message 2: the type, two IDs, the ephemeral key, the encrypted
// static key, and an encrypted empty payload.
const minSecond = 1 + 4 + 4 + keyLen + (keyLen + tagLen) + tagLen

// outgoing is a handshake that this host has started.
//
//	waiting for message 2 (third == nil) ──▶ done (repeats third if message 2 comes again) ──▶ forgotten after Lifetime
type outgoing struct {
	at         time.Duration
	to         netip.AddrPort
	key        Key
	sentRecord [32]byte   // hash of the record in message 1
	handshake  *handshake // nil when done
	// The fields below are set when the handshake is done.
	second []byte         // the message 2 that we responded to
	from   netip.AddrPort // the source address of that message
	third  []byte         // our response, message 3
}

// BeginWith starts a handshake with the address to, and returns its message 1. now is the time since
// the process started. key is an index into the join keys from SetKeys: 0 is the newest key, and the
// others are for members that may not know it yet. Each call generates a new ephemeral key. Send each
// message 1 only once.
//
// BeginWith returns nil if there is no such join key, or if the key is UseTooOld. It fails if this
// host's record does not contain its WireGuard key (ErrOwnRecord), or if Config.Rand fails.
func (m *Machine) BeginWith(now time.Duration, to netip.AddrPort, key int) ([]byte, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if key >= len(m.keys) || m.keys[key].Use == UseTooOld {
		return nil, nil
	}

	to = netip.AddrPortFrom(to.Addr().Unmap(), to.Port())
	own, ok := m.ownRecord()
	if !ok {
		return nil, fmt.Errorf("begin join with %s: %w", to, ErrOwnRecord)
	}
	datagram, out, id, err := m.first(own, m.keys[key])
	if err != nil {
		return nil, fmt.Errorf("begin join with %s: %w", to, err)
	}

	out.at = now
	out.to = to
	if len(m.outgoing) >= maxOutgoing {
		m.dropOldestOutgoing()
	}
	m.outgoing[id] = out
	m.stats.Begun++
	return datagram, nil
}

// first creates a new outgoing handshake and its message 1.
func (m *Machine) first(own roster.Signed, key Key) ([]byte, *outgoing, handshakeID, error) {
	var id handshakeID
	for {
		if err := m.random(id[:]); err != nil {
			return nil, nil, id, err
		}
		if _, taken := m.outgoing[id]; !taken {
			break
		}
	}
	h, err := m.newHandshake(true, m.config.Secret.Cluster, key.PSK)
	if err != nil {
		return nil, nil, id, err
	}
	datagram, err := firstMessage(h, id, &payload{Version: protocolVersion, Record: own.Wire(), Starting: m.config.Starting()})
	if err != nil {
		return nil, nil, id, err
	}
	return datagram, &outgoing{key: key, sentRecord: own.Hash(), handshake: h}, id, nil
}

// firstMessage creates message 1, padded to FirstLen.
func firstMessage(h *handshake, id handshakeID, p *payload) ([]byte, error) {
	plain, err := p.encode()
	if err != nil {
		return nil, err
	}
	padded := make([]byte, FirstLen-1-len(id)-keyLen-tagLen)
	copy(padded, plain) // always fits, because a record has at most 512 bytes
	message, err := h.begin(padded)
	if err != nil {
		return nil, err
	}
	return append(append([]byte{TypeFirst}, id[:]...), message...), nil
}

func (m *Machine) newHandshake(initiator bool, cluster identity.ClusterID, psk [32]byte) (*handshake, error) {
	var ephemeral [keyLen]byte
	if err := m.random(ephemeral[:]); err != nil {
		return nil, err
	}
	return newHandshake(cluster, psk, m.config.Private, initiator, ephemeral)
}

func (m *Machine) dropOldestOutgoing() {
	var (
		oldest handshakeID
		found  *outgoing
	)
	for id, out := range m.outgoing {
		winsTie := found != nil && out.at == found.at && bytes.Compare(id[:], oldest[:]) < 0
		if found == nil || out.at < found.at || winsTie {
			oldest, found = id, out
		}
	}
	delete(m.outgoing, oldest)
}

// handleSecond handles message 2, on the joiner's side.
func (m *Machine) handleSecond(now time.Duration, from netip.AddrPort, src *source, datagram []byte) Result {
	if len(datagram) < minSecond {
		return m.junk(src)
	}

	id := handshakeID(datagram[1:5])
	out, ok := m.outgoing[id]
	switch {
	case !ok || now-out.at >= Lifetime:
		return m.stray()
	case out.third != nil && from == out.from && bytes.Equal(datagram, out.second):
		m.stats.Repeated++
		return Result{Reply: bytes.Clone(out.third)}
	case out.third != nil:
		return m.stray()
	case !m.mayOpen(now, src):
		return m.limited()
	}

	plain, alive, err := out.handshake.open(datagram[9:])
	if err != nil {
		if !alive {
			delete(m.outgoing, id)
		}
		return m.junk(src)
	}

	peer, refused := m.checkSecond(out, from, plain)
	if refused != nil {
		delete(m.outgoing, id)
		return m.refuse(nil, refused)
	}

	p := payload{SeenAs: encodeAddr(from)}
	reply, err := out.finish(handshakeID(datagram[5:9]), &p)
	if err != nil {
		delete(m.outgoing, id)
		return m.junk(src) // one of the peer's keys is a low-order point
	}

	out.second = bytes.Clone(datagram)
	out.from = from
	m.dropUnanswered(out.to)
	m.stats.Completed++
	return Result{Reply: bytes.Clone(reply), Done: peer}
}

// checkSecond validates the decrypted payload of message 2. It returns the peer, or the reason for a
// refusal.
func (m *Machine) checkSecond(out *outgoing, from netip.AddrPort, plain []byte) (*Peer, *RefusedError) {
	p, err := decodeVersioned(plain)
	switch {
	case err != nil:
		return nil, &RefusedError{Addr: from, Err: ErrRecord}
	case p.Refusal != refusalNone:
		return nil, &RefusedError{
			Addr: from, Self: m.config.Record().ID(), Side: There, Version: p.Version, Err: p.Refusal.err(), Key: out.key.Number, Newest: p.Newest,
		}
	case p.Version != protocolVersion:
		return nil, &RefusedError{Addr: from, Version: p.Version, Err: ErrVersion}
	}

	record, err := roster.Parse(m.config.Secret.Cluster, p.Record)
	if err != nil {
		return nil, &RefusedError{Addr: from, Err: ErrRecord}
	}
	if refused := m.checkProof(out.handshake, from, record); refused != nil {
		return nil, refused
	}
	if _, cause := m.checkNode(record, out.key); cause != nil {
		return nil, &RefusedError{Addr: from, Node: record.ID(), Name: record.Record().Name, Err: cause, Key: out.key.Number, Newest: m.keys[0].Number}
	}

	peer := &Peer{Record: record, Addr: from, SeenAs: decodeAddr(p.SeenAs), Initiator: true, Old: out.key.Use != UseCurrent}
	held, err := roster.Parse(m.config.Secret.Cluster, p.Held)
	if err == nil && held.ID() == m.config.Record().ID() && held.Hash() != out.sentRecord {
		peer.TheirRecordOfUs = &held
		peer.TheirStateOfUs = p.State
	}
	return peer, nil
}

// checkNode decides whether a host that uses this join key may be a member. It returns a nil error if
// so.
func (m *Machine) checkNode(record roster.Signed, key Key) (refusal, error) {
	switch id := record.ID(); {
	case m.config.Removed(id):
		return refusalRemoved, ErrRemoved
	case !m.config.Admit(id):
		return refusalNotAllowed, ErrNotAdmitted
	case key.Use == UseTooOld:
		return refusalOldSecret, ErrOldSecret
	case key.Use == UseOld && (record.IsEphemeral() || !m.config.Former(id, key.Number)):
		return refusalNewcomer, ErrNewcomer
	}
	return refusalNone, nil
}

// checkProof checks that the peer has proved that it holds the WireGuard key in its record, and that it
// is not a clone with our identity. It returns nil if both checks pass.
func (m *Machine) checkProof(h *handshake, from netip.AddrPort, record roster.Signed) *RefusedError {
	refused := &RefusedError{Addr: from, Node: record.ID()}
	switch {
	case !h.provesKey(record.Record().WireGuard):
		refused.Err = ErrKey
	case record.ID() == m.config.Record().ID():
		refused.Err = ErrDuplicateIdentity
		refused.DuplicateRecord = record
	default:
		return nil
	}
	return refused
}

// finish creates message 3, and discards the handshake's keys.
func (out *outgoing) finish(to handshakeID, p *payload) ([]byte, error) {
	plain, err := p.encode()
	if err != nil {
		return nil, err
	}
	message, err := out.handshake.write(plain)
	if err != nil {
		return nil, err
	}
	out.third = append(append([]byte{TypeThird}, to[:]...), message...)
	out.handshake = nil
	return out.third, nil
}

// dropUnanswered removes the pending handshakes with an address, after another handshake with it has
// completed.
func (m *Machine) dropUnanswered(to netip.AddrPort) {
	maps.DeleteFunc(m.outgoing, func(_ handshakeID, out *outgoing) bool { return out.third == nil && out.to == to })
}

// isSelf reports whether this process created the record.
func (m *Machine) isSelf(record roster.Signed) bool {
	own := m.config.Record()
	return record.ID() == own.ID() && record.Record().Start == own.Record().Start
}

// triedAddr returns the address to which we sent the message 1 with this ID.
func (m *Machine) triedAddr(id handshakeID) netip.AddrPort {
	if out, ok := m.outgoing[id]; ok {
		return out.to
	}
	return netip.AddrPort{}
}

// otherRecordOf returns the wire form of the newest record that we hold for a host. It returns nil if
// we hold none, or if it is the same record as given.
func (m *Machine) otherRecordOf(id identity.NodeID, given roster.Signed) []byte {
	held, ok := m.config.Held(id)
	if !ok || held.ID() != id || held.Hash() == given.Hash() {
		return nil
	}
	return held.Wire()
}
