package registrysync

import "github.com/serialspan/serialspan/registry"

// Withhold makes the Engine send no messages until Release. It still receives them, and this host's own registry
// still has its devices. The members therefore keep the messages that this host has signed in an earlier process,
// which its first list would replace.
//
// Those messages are merged into earlier, a second registry with this host's identity that never publishes.
// Call Withhold before Run.
func (e *Engine) Withhold(earlier *registry.Registry) { e.earlier.Store(earlier) }

// Release ends Withhold, and starts a comparison that sends the withheld messages. They replace the earlier ones.
// The error comes from registry.Registry.Supersede. Call Release once.
func (e *Engine) Release() error {
	err := e.announce(func() ([]registry.Message, error) { return e.cfg.Registry.Supersede(e.earlier.Load()) })
	e.earlier.Store(nil)
	e.hint(e.cfg.Self) // askHinted chooses a random member
	return err
}

func (e *Engine) isWithholding() bool { return e.earlier.Load() != nil }

// merge merges a message from another member into the registry. See also Withhold.
func (e *Engine) merge(wire []byte) (registry.Merged, error) {
	merged, err := e.cfg.Registry.Merge(wire)
	if earlier := e.earlier.Load(); earlier != nil && merged.Owner == e.cfg.Self {
		_, _ = earlier.Merge(wire) // it ignores an invalid message
	}
	return merged, err
}
