//go:build !linux || portable

package standstill

import "time"

// bootTime stands still, so no sleep is noticed.
func bootTime() time.Duration { return 0 }
