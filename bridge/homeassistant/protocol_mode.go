package homeassistant

import (
	"slices"

	"github.com/serialspan/serialspan/bridge/esphome"
	"github.com/serialspan/serialspan/bridge/internal/protocol/zigbee/ash"
)

// ZHA opens a Silicon Labs stick only in ESPHome's protocol mode, in which it leaves the acknowledgements to the
// server. The mode does not name its protocol, but ASH is the only one for which a client is known to ask.

// maxTappedData limits the data in one message in protocol mode. ZHA keeps only the last 1024 bytes of a message, and
// the stick does not repeat frames that the tap has acknowledged.
const maxTappedData = 512

// setModeLocked enters or leaves protocol mode. mu is held.
func (t *tenure) setModeLocked(isProtocol bool) {
	switch {
	case !isProtocol:
		t.tap = nil
	case t.tap == nil:
		t.tap = new(ash.Tap)
	}
}

// addFromClientLocked queues a request that the client has sent. mu is held.
func (t *tenure) addFromClientLocked(r request) {
	if r.Kind == esphome.KindData && t.tap != nil {
		r.Data = t.tap.FromHost(r.Data)
		if len(r.Data) == 0 {
			return
		}
	}
	t.addLocked(r)
}

// deliverTappedLocked passes a stick's bytes to the client, and acknowledges its frames. mu is held.
func (t *tenure) deliverTappedLocked(p []byte) {
	d := t.device
	for part := range slices.Chunk(p, maxTappedData) {
		d.api.Data(part)
	}
	// If the queue is full, the stick is not reading. It repeats its frames later.
	if acks := t.tap.FromStick(p); len(acks) > 0 && t.queuedBytes <= maxOutput {
		t.addLocked(request{esphome.Request{Kind: esphome.KindData, Data: acks}, d.clock.Now()})
	}
}
