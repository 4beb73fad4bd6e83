//go:build !linux || portable

package standstill

import "time"

// bootTime is constant, so no sleep is noticed.
func bootTime() time.Duration { return 0 }
