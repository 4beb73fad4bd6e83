package mesh_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/mesh/meshtest"
)

// Both sides close an unused connection after 30 s, but not at the same moment. A stream that is opened between
// those two moments must not be lost.
func TestStreamAtTheEndOfAnUnusedConnection(t *testing.T) {
	for pause := 29990 * time.Millisecond; pause < 30120*time.Millisecond; pause += 20 * time.Millisecond {
		synctest.Test(t, func(t *testing.T) {
			net := newNetwork(t, lan)
			o := meshtest.Options{Protocols: []string{"chat/1"}}
			a := net.Start("a", o)
			o.Join = []*meshtest.Node{a}
			b := net.Start("b", o)
			net.WaitFor(10*time.Second, "all to see all alive", allAlive(a, b))
			time.Sleep(2 * time.Minute) // let the connection from the join expire
			timeFirstByte(t, b, a)
			time.Sleep(pause)
			if first := timeFirstByte(t, a, b); first > time.Second {
				t.Errorf("after a pause of %v, the first byte took %v, want at most 1s", pause, first)
			}
		})
	}
}
