package join

import (
	"bytes"
	"fmt"

	"github.com/flynn/noise"

	"github.com/serialspan/serialspan/mesh/identity"
)

const (
	prologueLabel = "serialspan join v1"

	keyLen = 32 // length of an X25519 key
	tagLen = 16 // length of a Poly1305 tag
)

// handshake is one Noise handshake, together with its inputs. A failed decryption may leave a
// noise.HandshakeState unusable, so anyone could end a handshake with a forged datagram. To prevent
// that, rebuild recreates the state from the inputs.
type handshake struct {
	config    noise.Config
	ephemeral [keyLen]byte
	first     []byte // message 1 as it was received; set only on the member's side
	payload   []byte // the payload that we sent, in message 1 or 2
	state     *noise.HandshakeState
	failures  int
}

// newHandshake creates the state before the first message. The ephemeral key is used for our first
// message. It must be random, and must not be reused.
func newHandshake(cluster identity.ClusterID, psk [32]byte, private identity.WireGuardPrivate, initiator bool, ephemeral [keyLen]byte) (*handshake, error) {
	static, public := private.Bytes(), private.Public()
	h := &handshake{ephemeral: ephemeral, config: noise.Config{
		CipherSuite:   noise.NewCipherSuite(noise.DH25519, noise.CipherChaChaPoly, noise.HashBLAKE2s),
		Pattern:       noise.HandshakeXX,
		Initiator:     initiator,
		Prologue:      append([]byte(prologueLabel), cluster[:]...),
		PresharedKey:  psk[:],
		StaticKeypair: noise.DHKey{Private: static[:], Public: public[:]},
	}}
	return h, h.reset()
}

// reset returns to the state before the first message.
func (h *handshake) reset() (err error) {
	h.config.Random = bytes.NewReader(h.ephemeral[:])
	h.state, err = noise.NewHandshakeState(h.config)
	if err != nil {
		return fmt.Errorf("create join handshake: %w", err)
	}
	return nil
}

// begin creates message 1, on the joiner's side.
func (h *handshake) begin(payload []byte) ([]byte, error) {
	h.payload = payload
	return h.write(payload)
}

// accept decrypts message 1, on the member's side. It retains message.
func (h *handshake) accept(message []byte) (payload []byte, err error) {
	h.first = message
	return h.read(message)
}

// respond creates message 2.
func (h *handshake) respond(payload []byte) ([]byte, error) {
	h.payload = payload
	return h.write(payload)
}

// open decrypts the next expected message. After a failure, the handshake keeps waiting for that
// message. alive is false if it cannot continue, because too many messages have failed.
func (h *handshake) open(message []byte) (payload []byte, alive bool, err error) {
	payload, err = h.read(message)
	if err == nil {
		return payload, true, nil
	}
	h.failures++
	return nil, h.failures < maxFailures && h.rebuild() == nil, err
}

// rebuild replays all steps so far. This produces the same state, because all inputs are the same,
// including the ephemeral key.
func (h *handshake) rebuild() error {
	if err := h.reset(); err != nil {
		return err
	}
	if h.first != nil {
		if _, err := h.read(h.first); err != nil {
			return err
		}
	}
	_, err := h.write(h.payload)
	return err
}

func (h *handshake) write(payload []byte) ([]byte, error) {
	message, _, _, err := h.state.WriteMessage(nil, payload)
	if err != nil {
		return nil, fmt.Errorf("write join message: %w", err)
	}
	return message, nil
}

func (h *handshake) read(message []byte) ([]byte, error) {
	payload, _, _, err := h.state.ReadMessage(nil, message)
	if err != nil {
		return nil, fmt.Errorf("open join message: %w", err)
	}
	return payload, nil
}

// provesKey reports whether the peer has proved that it holds the private key for key.
func (h *handshake) provesKey(key identity.WireGuardKey) bool {
	return bytes.Equal(h.state.PeerStatic(), key[:])
}
