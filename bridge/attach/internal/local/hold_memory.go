package local

import (
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/use"
)

// holdMemory remembers the hold time and the kind of an attachment's device from one Use to the next. It is for an
// attachment outside the agent, such as a pod's, because the agent stores them itself. The zero value is ready for use.
// It is safe for concurrent use, and acquires no other lock.
type holdMemory struct {
	mu   sync.Mutex
	hold time.Duration
	kind string
}

// apply returns config with the remembered values. Its Use then keeps them up to date.
func (m *holdMemory) apply(config use.Config) use.Config {
	m.mu.Lock()
	defer m.mu.Unlock()
	config.LastHold = m.hold
	config.LastKind = m.kind
	config.OnHold = m.store
	return config
}

func (m *holdMemory) store(hold time.Duration, kind string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.hold = hold
	m.kind = kind
}
