package quicnet

import (
	"crypto/ed25519"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/hex"
	"errors"
	"fmt"
	"math/big"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/quic-go/quic-go"

	"github.com/serialspan/serialspan/mesh/identity"
)

// alpn identifies the version of this package's stream layer.
const alpn = "serialspan/2"

// instance identifies one run of an agent's process.
type instance [16]byte

// newInstance generates the instance for this process. It is random, except that the first two bits are
// fixed to make it a positive number. RFC 5280 section 4.1.2.2 requires that of a certificate's serial
// number.
func newInstance() instance {
	var i instance
	_, _ = rand.Read(i[:]) // never fails
	i[0] = i[0]&0x3f | 0x40
	return i
}

func instanceOf(cert *x509.Certificate) instance {
	var i instance
	if cert.SerialNumber.BitLen() <= 8*len(i) {
		cert.SerialNumber.FillBytes(i[:])
	}
	return i
}

// certificate creates a certificate that is self-signed with the identity key. It never expires.
func certificate(id *identity.Identity, own instance) (tls.Certificate, error) {
	template := &x509.Certificate{
		SerialNumber: new(big.Int).SetBytes(own[:]),
		Subject:      pkix.Name{CommonName: id.ID().String()},
		NotBefore:    time.Unix(0, 0).UTC(),
		NotAfter:     time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC), // means no expiry (RFC 5280 section 4.1.2.5)
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, id.Public(), id.Private())
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("create certificate: %w", err)
	}
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: id.Private()}, nil
}

// baseTLS returns a configuration that would accept any peer. Use it only through pinned.
func baseTLS(cert tls.Certificate) *tls.Config {
	return &tls.Config{
		Certificates:       []tls.Certificate{cert},
		NextProtos:         []string{alpn},
		MinVersion:         tls.VersionTLS13,
		ClientAuth:         tls.RequireAnyClientCert,
		InsecureSkipVerify: true, // VerifyConnection pins the key instead

		// With X25519 alone, the ClientHello fits in one packet. Each flight of the handshake is then
		// one datagram, so a lost packet costs less. A post-quantum group would gain nothing: an
		// attacker can only record the outer WireGuard traffic, which is not post-quantum itself.
		CurvePreferences: []tls.CurveID{tls.X25519},

		// TLS must not depend on the clock. So there are no tickets and no session cache, and
		// crypto/tls gets a constant wherever it still asks for the time.
		SessionTicketsDisabled: true,
		Time:                   func() time.Time { return time.Unix(1_000_000_000, 0) },
	}
}

// pinned returns a copy of base that accepts only the given node as the peer.
func pinned(base *tls.Config, node identity.NodeID) *tls.Config {
	c := base.Clone()
	c.GetConfigForClient = nil
	c.VerifyConnection = func(cs tls.ConnectionState) error { return verifyPeer(cs, node) }
	return c
}

// serverTLS returns a configuration that pins each incoming connection to the member that its address
// belongs to.
func serverTLS(base *tls.Config, nodeOf func(net.Addr) (identity.NodeID, bool)) *tls.Config {
	c := base.Clone()
	c.VerifyConnection = func(tls.ConnectionState) error { return errors.New("connection without a pin") }
	c.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		node, ok := nodeOf(hello.Conn.RemoteAddr())
		if !ok {
			return nil, fmt.Errorf("find host of %q: not a member's address", hello.Conn.RemoteAddr())
		}
		return pinned(base, node), nil
	}
	return c
}

// verifyPeer is the only check of a peer's identity. crypto/tls has already verified that the peer
// holds the certificate's private key (RFC 8446 section 4.4.3).
func verifyPeer(cs tls.ConnectionState, node identity.NodeID) error {
	if len(cs.PeerCertificates) != 1 {
		return &IdentityError{Node: node, Cause: fmt.Sprintf("%d certificates, want 1", len(cs.PeerCertificates))}
	}
	key, ok := cs.PeerCertificates[0].PublicKey.(ed25519.PublicKey)
	if !ok {
		return &IdentityError{Node: node, Cause: "certificate without an Ed25519 key"}
	}
	if got := identity.NodeIDOf(key); got != node {
		return &IdentityError{Node: node, Cause: fmt.Sprintf("host %s responded at its address", got)}
	}
	return nil
}

// resetKey derives the key for stateless resets from the identity, so that it survives a restart. A
// peer therefore learns of our restart from the response to the first packet that it sends. No other
// host can create these resets.
func resetKey(id *identity.Identity) (*quic.StatelessResetKey, error) {
	key, err := hkdf.Key(sha256.New, id.Private().Seed(), nil, "serialspan quic stateless reset v1", 32)
	if err != nil {
		return nil, fmt.Errorf("derive stateless reset key: %w", err)
	}
	return (*quic.StatelessResetKey)(key), nil
}

// tag is the part of an instance that is sent in a round name. It is long enough to tell the recent
// instances of one peer apart, but it does not authenticate anything.
type tag [4]byte

func (i instance) tag() tag { return tag(i[4:8]) } // skips the first byte, which is not fully random

// roundName returns the TLS server name for a dial. The name encodes the round, the floor, and the tag
// of the acceptor instance that the floor refers to.
func roundName(round, floor uint64, acceptor tag) string {
	return fmt.Sprintf("%x-%x-%x", round, floor, acceptor[:])
}

// parseRoundName parses the result of roundName. It rejects a floor above the round, which would mean
// that the dialer gives up the very connection that it is establishing.
func parseRoundName(name string) (round, floor uint64, acceptor tag, err error) {
	parts := strings.Split(name, "-")
	if len(parts) != 3 || len(parts[2]) != hex.EncodedLen(len(acceptor)) {
		return 0, 0, tag{}, fmt.Errorf("parse round %q: want three parts", name)
	}
	round, roundErr := strconv.ParseUint(parts[0], 16, 64)
	floor, floorErr := strconv.ParseUint(parts[1], 16, 64)
	_, tagErr := hex.Decode(acceptor[:], []byte(parts[2]))
	if err := errors.Join(roundErr, floorErr, tagErr); err != nil {
		return 0, 0, tag{}, fmt.Errorf("parse round %q: %w", name, err)
	}
	if floor > round || roundName(round, floor, acceptor) != name {
		return 0, 0, tag{}, fmt.Errorf("parse round %q: not canonical", name)
	}
	return round, floor, acceptor, nil
}
