package esphome

import (
	"encoding/binary"
	"encoding/hex"
	"errors"
	"io"

	"github.com/flynn/noise"
)

// KeySize is the length of Device.Key.
const KeySize = 32

// The refusals that Home Assistant recognises. After wrongKey it asks its user for the key again.
// wrongMode means that the client encrypts but the device has no key, or the reverse.
const (
	wrongKey  refusal = "Handshake MAC failure"
	wrongMode refusal = "Bad indicator byte"
)

// refusal is an error text that is sent to a client. It uses ESPHome's wording.
type refusal string

func (r refusal) Error() string { return string(r) }

// encryption is the Noise state of a client's connection, during and after the handshake.
type encryption struct {
	state         *noise.HandshakeState // nil before and after the handshake
	send, receive *noise.CipherState    // nil until the handshake is complete
}

// handshake handles one frame of the handshake, and returns the response. If it fails, the caller sends
// the error's text to the client.
func (s *encryption) handshake(d *Device, random io.Reader, body []byte) (response []byte, err error) {
	if s.state == nil {
		prologue := binary.BigEndian.AppendUint16([]byte("NoiseAPIInit"), uint16(len(body)))
		s.state, err = noise.NewHandshakeState(noise.Config{
			CipherSuite:  noise.NewCipherSuite(noise.DH25519, noise.CipherChaChaPoly, noise.HashSHA256),
			Pattern:      noise.HandshakeNN,
			Random:       random,
			Prologue:     append(prologue, body...),
			PresharedKey: d.Key,
		})
		response = append(append([]byte{1}, d.Name...), 0)
		return append(hex.AppendEncode(response, d.MAC[:]), 0), err
	}

	if len(body) < 1 || body[0] != 0 {
		return nil, refusal("Bad handshake error byte")
	}
	if _, _, _, err := s.state.ReadMessage(nil, body[1:]); err != nil {
		if errors.Is(err, noise.ErrShortMessage) {
			return nil, refusal("Bad handshake packet len")
		}
		return nil, wrongKey
	}

	response, s.receive, s.send, err = s.state.WriteMessage([]byte{0}, nil)
	s.state = nil
	return response, err
}

// decrypt returns the message in an encrypted frame body.
func (s *encryption) decrypt(body []byte) (message, error) {
	plain, err := s.receive.Decrypt(nil, nil, body)
	if err != nil {
		return message{}, errors.New("message cannot be decrypted")
	}
	if len(plain) < 4 || len(plain)-4 < int(binary.BigEndian.Uint16(plain[2:])) {
		return message{}, errors.New("message is truncated")
	}
	return message{binary.BigEndian.Uint16(plain), plain[4 : 4+int(binary.BigEndian.Uint16(plain[2:]))]}, nil
}

// maxEncrypted is the largest size of a message that can be encrypted. The length of its frame must fit
// into 16 bits, including a header of 4 bytes and a tag of 16 bytes.
const maxEncrypted = 65535 - 16 - 4

func (s *encryption) append(dst []byte, m message) ([]byte, error) {
	plain := binary.BigEndian.AppendUint16(nil, m.number)
	plain = binary.BigEndian.AppendUint16(plain, uint16(len(m.body)))
	body, err := s.send.Encrypt(nil, nil, append(plain, m.body...))
	if err != nil {
		return dst, err
	}
	return appendFrame(dst, body), nil
}
