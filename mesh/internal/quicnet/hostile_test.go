package quicnet_test

import (
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/binary"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/mesh/internal/memnet"
	"github.com/serialspan/serialspan/tests/seeds"
)

// A CONNECTION_CLOSE frame that claims a 2 GiB reason must not crash the node. On 32-bit platforms, quic-go 0.65.0
// read that as a negative length and panicked. Any member can send such a frame before the handshake, because the
// keys of an Initial packet are public.
func TestConnectionCloseWithHugeReason(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hub, a, b := startPair(t)
		hostile := hub.Conn(memnet.AddrOf(identities(t, 3)[2].ID()))
		defer hostile.Close()
		frame := []byte{0x1c, 0, 0} // CONNECTION_CLOSE with error code 0 and frame type 0
		frame = binary.BigEndian.AppendUint64(frame, 3<<62|1<<31)
		if _, err := hostile.WriteTo(firstPacket(t, frame), memnet.AddrOf(b.id)); err != nil {
			t.Fatal(err)
		}
		c := dial(t, a, b)
		defer c.Close()
		roundTrip(t, c, "still here")
	})
}

// firstPacket returns an Initial packet of a client with these frames, padded to
// 1200 bytes (RFC 9000, section 17.2.2; RFC 9001, sections 5.2 to 5.4).
func firstPacket(t *testing.T, frames []byte) []byte {
	t.Helper()
	connID := []byte("12345678")
	salt := []byte{0x38, 0x76, 0x2c, 0xf7, 0xf5, 0x59, 0x34, 0xb3, 0x4d, 0x17, 0x9a, 0xe6, 0xa4, 0xc8, 0x0c, 0xad, 0xcc, 0xbb, 0x7f, 0x0a}
	secret, err := hkdf.Extract(sha256.New, connID, salt)
	if err != nil {
		t.Fatal(err)
	}

	expand := func(secret []byte, label string, size int) []byte {
		label = "tls13 " + label
		info := string([]byte{0, byte(size), byte(len(label))}) + label + "\x00"
		key, err := hkdf.Expand(sha256.New, secret, info, size)
		if err != nil {
			t.Fatal(err)
		}
		return key
	}
	block := func(key []byte) cipher.Block {
		b, err := aes.NewCipher(key)
		if err != nil {
			t.Fatal(err)
		}
		return b
	}

	client := expand(secret, "client in", 32)
	aead, err := cipher.NewGCM(block(expand(client, "quic key", 16)))
	if err != nil {
		t.Fatal(err)
	}

	const size, numberLen = 1200, 4
	p := []byte{0xc0 | numberLen - 1, 0, 0, 0, 1, byte(len(connID))}
	p = append(p, connID...)
	p = append(p, 0, 0) // empty source connection ID and token
	p = binary.BigEndian.AppendUint16(p, 1<<14|uint16(size-len(p)-2))
	number := len(p)
	p = append(p, make([]byte, numberLen)...) // packet 0, so the nonce is the IV
	payload := make([]byte, size-len(p)-aead.Overhead())
	copy(payload, frames)
	p = aead.Seal(p, expand(client, "quic iv", 12), payload, p)

	var mask [aes.BlockSize]byte
	block(expand(client, "quic hp", 16)).Encrypt(mask[:], p[number+4:][:aes.BlockSize])
	p[0] ^= mask[0] & 0x0f
	for i := range numberLen {
		p[number+i] ^= mask[1+i]
	}
	return p
}

// A peer that keeps opening streams is throttled, while other peers are still served.
func TestStreamFloodIsThrottled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cryptotest.SetGlobalRandom(t, seeds.One(t))
		hub := memnet.New(memnet.Config{})
		ids := identities(t, 3)
		var all []*node
		for _, id := range ids {
			all = append(all, start(t, hub, id, id.ID(), nil))
		}

		began, opened := time.Now(), 0
		for time.Since(began) < 10*time.Second {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			c, err := all[0].Dial(ctx, all[1].id, "echo")
			cancel()
			if err != nil {
				t.Fatal(err)
			}
			_ = c.Close()
			opened++
			if opened%100 == 0 {
				roundTrip(t, dial(t, all[2], all[1]), "honest")
			}
			time.Sleep(time.Millisecond)
		}

		if opened > 3000 {
			t.Errorf("%d streams were opened in 10s, want at most 3000", opened)
		}
		t.Logf("%d streams in 10 s", opened)
	})
}
