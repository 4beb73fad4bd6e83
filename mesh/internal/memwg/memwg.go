// Package memwg replaces wireguard-go in simulations that have too many members for one process to encrypt
// their traffic. Its Device neither encrypts nor authenticates. Everything around it is the real code,
// including package tunnel.
//
// From outside it behaves as wireguard-go does (white paper, section 6.1):
//
//   - Messages have the same sizes, and a MAC1 that package tunnel accepts.
//   - The initiator of a handshake sends its first data after a round trip, the other side
//     half a round trip later. While data waits, there is a new initiation every 5 s.
//   - A session older than 120 s gets a new handshake. One older than 180 s is not used.
//   - A keepalive follows 10 s after data that nothing has answered.
//
// There is one difference: data messages have no session index. So data from an old session is accepted
// forever, and counts as the confirmation of a new session.
//
// Messages are as long as WireGuard's. The sender is the first 12 bytes of its public key:
//
//	initiation  1 ‖ 0 (3) ‖ index (4) ‖ 0 (4) ‖ sender (12) ‖ 0 ‖ MAC1 (16) ‖ 0 (16)
//	response    2 ‖ 0 (3) ‖ 0 (4) ‖ index of the initiation (4) ‖ sender (12) ‖ 0 ‖ MAC1 (16) ‖ 0 (16)
//	data        4 ‖ 0 (3) ‖ sender (12) ‖ packet, padded ‖ length of the packet (2, big endian) ‖ 0 (14)
//
// A keepalive is data without a packet.
package memwg

import (
	"encoding/binary"
	"net/netip"
	"sync"
	"time"

	"golang.org/x/crypto/blake2s"
	"golang.zx2c4.com/wireguard/conn"
	"golang.zx2c4.com/wireguard/tun"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/tunnel"
)

// WireGuard's timer values, and its limit on the packets that wait for a handshake.
const (
	rekeyAfter     = 120 * time.Second
	rejectAfter    = 180 * time.Second
	rekeyTimeout   = 5 * time.Second
	keepaliveAfter = 10 * time.Second
	maxWaiting     = 128
)

const (
	typeInitiation = 1
	typeResponse   = 2
	typeData       = 4

	initiationLen = 148
	responseLen   = 92
	dataHeader    = 16
	tagLen        = 16
	macsLen       = 32

	maxMessage = 2048
	padTo      = 16 // WireGuard pads a packet to a multiple of this, but not beyond the MTU
)

// sender is the first 12 bytes of a public key, which identify a peer in messages.
type sender [12]byte

// Device is a tunnel.Device.
type Device struct {
	inside  tun.Device
	outside conn.Bind
	running sync.WaitGroup

	mu    sync.Mutex // guards the fields below; held during outside.Send, which never blocks
	self  sender
	index uint32 // the index of our last initiation
	peers map[sender]*peer
	addrs map[netip.Prefix]*peer // by the allowed addresses inside the tunnel
}

type peer struct {
	key            identity.WireGuardKey
	at             conn.Endpoint
	allowed        []netip.Prefix
	pendingIndex   uint32    // index of our initiation that has no response yet; 0: none
	lastInitiation time.Time // when we last sent an initiation
	responded      bool      // we have responded to an initiation, and have received no data since
	sessionStart   time.Time // when the last handshake completed; zero if there was none
	isInitiator    bool      // we initiated the current session
	waiting        [][]byte  // data that waits for a handshake
	needsKeepalive bool      // we have received data, and have sent none since
	retry          *time.Timer
	keepalive      *time.Timer
}

// New is a tunnel.NewDevice.
func New(inside tun.Device, outside conn.Bind) tunnel.Device {
	return &Device{inside: inside, outside: outside, peers: make(map[sender]*peer), addrs: make(map[netip.Prefix]*peer)}
}

// SetKey implements tunnel.Device.
func (d *Device) SetKey(private identity.WireGuardPrivate) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	key := private.Public()
	d.self = sender(key[:])
	d.index = binary.LittleEndian.Uint32(key[:]) // derived from the key, so that devices start at different indices
	for _, p := range d.peers {
		p.sessionStart = time.Time{}
		p.lastInitiation = time.Time{}
		p.pendingIndex = 0
		p.responded = false
	}
	return nil
}

// SetPeer implements tunnel.Device.
func (d *Device) SetPeer(key identity.WireGuardKey, at conn.Endpoint, addr netip.Addr) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	p := &peer{key: key, at: at, allowed: tunnel.AllowedIPs(addr)}
	p.retry = d.timer(p, func() {
		if len(p.waiting) > 0 {
			d.initiate(p)
		}
	})
	p.keepalive = d.timer(p, func() { d.send(p, data(nil)) })
	d.peers[sender(key[:])] = p
	for _, prefix := range p.allowed {
		d.addrs[prefix] = p
	}
	return nil
}

// timer returns a stopped timer. It calls f with mu held, unless the peer is removed.
func (d *Device) timer(p *peer, f func()) *time.Timer {
	t := time.AfterFunc(time.Hour, func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		if d.peers[sender(p.key[:])] == p {
			f()
		}
	})
	t.Stop()
	return t
}

// RemovePeer implements tunnel.Device.
func (d *Device) RemovePeer(key identity.WireGuardKey) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	p := d.peers[sender(key[:])]
	if p == nil {
		return nil
	}

	delete(d.peers, sender(key[:]))
	for _, prefix := range p.allowed {
		if d.addrs[prefix] == p {
			delete(d.addrs, prefix)
		}
	}
	return nil
}

// Initiate implements tunnel.Device.
func (d *Device) Initiate(key identity.WireGuardKey) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if p := d.peers[sender(key[:])]; p != nil {
		d.initiate(p)
	}
	return nil
}

// Up implements tunnel.Device.
func (d *Device) Up() error {
	receivers, _, err := d.outside.Open(0)
	if err != nil {
		return err
	}

	for _, receive := range receivers {
		d.running.Go(func() {
			bufs := [][]byte{make([]byte, maxMessage)}
			sizes := make([]int, 1)
			from := make([]conn.Endpoint, 1)
			for {
				if _, err := receive(bufs, sizes, from); err != nil {
					return
				}
				d.receive(bufs[0][:sizes[0]])
			}
		})
	}

	d.running.Go(func() {
		bufs, sizes := [][]byte{make([]byte, tunnel.MTU)}, make([]int, 1)
		for {
			if _, err := d.inside.Read(bufs, sizes, 0); err != nil {
				return
			}
			d.carry(bufs[0][:sizes[0]])
		}
	})
	return nil
}

// Close implements tunnel.Device.
func (d *Device) Close() {
	_ = d.inside.Close()
	_ = d.outside.Close()
	d.running.Wait()
	d.mu.Lock()
	defer d.mu.Unlock()
	clear(d.peers) // this disables the peers' timers
}

// carry sends a packet to its peer, or keeps it until there is a session.
func (d *Device) carry(packet []byte) {
	d.mu.Lock()
	defer d.mu.Unlock()
	p := d.peerAt(netip.AddrFrom16([16]byte(packet[24:40]))) // destination, RFC 8200
	if p == nil {
		return
	}
	age := time.Since(p.sessionStart)
	if age > rejectAfter || (p.isInitiator && age > rekeyAfter) {
		d.initiate(p)
	}
	switch {
	case age <= rejectAfter:
		d.send(p, data(packet))
	case len(p.waiting) < maxWaiting:
		p.waiting = append(p.waiting, data(packet))
	}
}

// peerAt returns the peer that has an address, or nil. Package tunnel uses only prefixes of 128 and 64 bits.
func (d *Device) peerAt(addr netip.Addr) *peer {
	if p := d.addrs[netip.PrefixFrom(addr, 128)]; p != nil {
		return p
	}
	return d.addrs[netip.PrefixFrom(addr, 64).Masked()]
}

// initiate begins a handshake, unless one began within the last 5 s.
func (d *Device) initiate(p *peer) {
	if time.Since(p.lastInitiation) < rekeyTimeout {
		return
	}
	d.index++
	p.pendingIndex = d.index
	p.lastInitiation = time.Now()
	p.retry.Reset(rekeyTimeout)
	d.handshake(p, typeInitiation, initiationLen, 4, d.index)
}

// handshake sends an initiation or a response. It writes index into the message at the offset given by at.
func (d *Device) handshake(p *peer, kind byte, size, at int, index uint32) {
	m := make([]byte, size)
	m[0] = kind
	binary.LittleEndian.PutUint32(m[at:], index)
	copy(m[12:], d.self[:])
	key := blake2s.Sum256(append([]byte("mac1----"), p.key[:]...))
	mac, _ := blake2s.New128(key[:]) // fails only for longer keys
	mac.Write(m[:size-macsLen])
	mac.Sum(m[:size-macsLen])
	_ = d.outside.Send([][]byte{m}, p.at)
}

// data builds a data message that contains packet. send fills in the sender.
func data(packet []byte) []byte {
	size := dataHeader + min((len(packet)+padTo-1)/padTo*padTo, tunnel.MTU) + tagLen
	m := make([]byte, size)
	m[0] = typeData
	copy(m[dataHeader:], packet)
	binary.BigEndian.PutUint16(m[size-tagLen:], uint16(len(packet)))
	return m
}

// send fills in the sender of a data message, and sends it to the peer.
func (d *Device) send(p *peer, m []byte) {
	copy(m[4:], d.self[:])
	p.needsKeepalive = false
	p.keepalive.Stop()
	_ = d.outside.Send([][]byte{m}, p.at)
}

// receive handles an incoming message. Package tunnel has already checked its format.
func (d *Device) receive(m []byte) {
	if packet := d.open(m); len(packet) > 0 {
		_, _ = d.inside.Write([][]byte{packet}, 0)
	}
}

// open handles a message and returns the packet in it, if there is one.
func (d *Device) open(m []byte) []byte {
	d.mu.Lock()
	defer d.mu.Unlock()

	from := m[12:24]
	if m[0] == typeData {
		from = m[4:16]
	}
	p := d.peers[sender(from)]
	if p == nil {
		return nil
	}

	switch m[0] {
	case typeInitiation:
		p.responded = true
		p.pendingIndex = 0
		d.handshake(p, typeResponse, responseLen, 8, binary.LittleEndian.Uint32(m[4:]))
	case typeResponse:
		if index := binary.LittleEndian.Uint32(m[8:]); index != 0 && index == p.pendingIndex {
			d.establish(p, true)
		}
	case typeData:
		if p.responded {
			d.establish(p, false)
		}
		n := int(binary.BigEndian.Uint16(m[len(m)-tagLen:]))
		if n == 0 || n > len(m)-dataHeader-tagLen {
			return nil
		}
		if !p.needsKeepalive {
			p.needsKeepalive = true
			p.keepalive.Reset(keepaliveAfter)
		}
		return m[dataHeader:][:n]
	}
	return nil
}

// establish starts a session and sends the data that was waiting for it. The initiator calls it when the
// response arrives. The responder calls it when the first data arrives, which confirms that the initiator
// received the response (white paper, section 5.1).
func (d *Device) establish(p *peer, isInitiator bool) {
	p.sessionStart = time.Now()
	p.isInitiator = isInitiator
	p.pendingIndex = 0
	p.responded = false
	waiting := p.waiting
	p.waiting = nil
	if isInitiator && len(waiting) == 0 {
		waiting = [][]byte{data(nil)} // a keepalive confirms the session
	}
	for _, m := range waiting {
		d.send(p, m)
	}
}
