package modbusport

import (
	"testing"
	"time"
)

// The manual promises that a hub hides sessions of under 10 s, and that this covers a Modbus TCP client
// that stays for less than 3 s.
func TestLingerLeavesTimeForAPoll(t *testing.T) {
	if left := 10*time.Second - linger; left < 3*time.Second {
		t.Errorf("a client's poll is hidden only if it takes less than %v, want at least 3s", left)
	}
}
