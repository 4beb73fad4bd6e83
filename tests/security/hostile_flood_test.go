package security

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/internal/lab"
)

// TestHostileFlood lets a malicious member run all its resource attacks at once for a minute. The other agents
// must stay within their memory limit, and a device must still open within a second.
func TestHostileFlood(t *testing.T) {
	secret, device := lab.NewSecret(t), lab.NewTTY(t)
	owner, user := startLockCluster(t, secret, device, nil)
	path := user.Dir + "/lock"
	user.MustRun("attach", "garage-lock", "--pty", path)
	says(t, device, path, "before")

	attacker := lab.Attack(t, nil, secret, owner, "flood", "-device", "garage-lock", "-n", "2000", "-other", "127.7.7.7", "-for", "60s")
	var longest time.Duration
	var memory [2]int64
	for i := 0; !strings.Contains(attacker.Output(), "attack over"); i++ {
		longest = max(longest, says(t, device, path, fmt.Sprintf("open %d.", i)))
		for j, a := range []*lab.Agent{owner, user} {
			memory[j] = max(memory[j], residentMemory(t, a))
		}
	}

	t.Logf("an open took %v at most; resident memory %d MB of the owner, %d MB of the user; %s", longest, memory[0]>>20, memory[1]>>20, attacker.Output())
	if longest > time.Second {
		t.Errorf("the slowest open took %v, want at most 1s", longest)
	}
	if most := max(memory[0], memory[1]); most > maxMemoryUnderAttack {
		t.Errorf("resident memory of an agent is %d MB, want at most %d", most>>20, maxMemoryUnderAttack>>20)
	}
}
