package join

import (
	"time"

	"github.com/serialspan/serialspan/mesh/internal/quota"
)

// cheapKeyRate is the limit of a KeyLimit, in keys per second. The burst is one second's worth. At 1 to 2 µs for each key,
// a flood uses up to 4 % of a core.
const cheapKeyRate = 20_000

// KeyLimit limits the old keys that are tried on beacons or WebSocket requests, whose senders are unknown. The zero value is
// ready to use. It is not safe for concurrent use.
type KeyLimit struct{ quota quota.Quota }

// Take returns how many of count keys may be tried now, starting with the newest. That is either all of them, or only the
// recent ones, which have no limit.
func (l *KeyLimit) Take(now time.Duration, count int) int {
	if count > recentKeys && !l.quota.Take(now, float64(count-recentKeys), cheapKeyRate, cheapKeyRate) {
		return recentKeys
	}
	return count
}
