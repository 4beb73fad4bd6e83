package join

import (
	"bytes"
	"slices"
	"time"
)

// Use says who may join with a join key.
type Use int

const (
	// UseCurrent: everybody. The key is in use, or will be soon.
	UseCurrent Use = iota
	// UseOld: only nodes that were members while the key was in use
	// (Config.Former), and are not ephemeral.
	UseOld
	// UseTooOld: nobody. The key is known only to tell joiners that their secret
	// is too old.
	UseTooOld
)

// Key is a join key: the pre-shared key of handshakes.
type Key struct {
	Number uint32 // key number of its secret
	PSK    [32]byte
	Use    Use
}

// SetKeys replaces the join keys. Handshakes begin with the first; each of them opens
// messages 1 from others. Handshakes under way keep their key. SetKeys panics without a
// key.
func (m *Machine) SetKeys(keys []Key) {
	if len(keys) == 0 {
		panic("join: no key")
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.keys = slices.Clone(keys)
}

// KeyCount returns with how many join keys BeginWith can begin a handshake.
func (m *Machine) KeyCount() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	n := 0
	for _, k := range m.keys {
		if k.Use != UseTooOld {
			n++
		}
	}
	return n
}

// openFirst opens a message 1 with the key that fits. It tries all keys on junk, but
// there is more than one key only after a rotation.
func (m *Machine) openFirst(message []byte) (h *handshake, key Key, plain []byte, err error) {
	for _, key = range m.keys {
		if h, err = m.newHandshake(false, m.config.Secret.Cluster, key.PSK); err != nil {
			return nil, key, nil, err
		}
		if plain, err = h.accept(bytes.Clone(message)); err == nil {
			return h, key, plain, nil
		}
	}
	return nil, key, nil, err
}

// OwnKeys returns the join keys with which this node begins handshakes. The key in use comes first.
func (m *Machine) OwnKeys() (keys [][32]byte) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, k := range m.keys {
		if k.Use != UseTooOld {
			keys = append(keys, k.PSK)
		}
	}
	return keys
}

// KnownKeys returns the join keys for which a message 1 gets an answer now, even if that is a refusal. The
// keys of invitations are among them.
func (m *Machine) KnownKeys(now time.Duration) (keys [][32]byte) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.expireInvitations(now)
	for _, k := range m.keys {
		keys = append(keys, k.PSK)
	}
	for _, i := range m.invitations {
		keys = append(keys, i.key.JoinKey())
	}
	return keys
}
