package join

import "time"

// OwnKeys returns the join keys with which this node begins handshakes, that in use first.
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

// KnownKeys returns the join keys whose messages 1 get an answer now, if only a refusal. Those of
// invitations are among them.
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
