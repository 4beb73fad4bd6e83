package mesh_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/meshtest"
)

// clockOf returns a clock that starts now.
func clockOf(process uint32) func() mesh.Clock {
	began := time.Now()
	return func() mesh.Clock {
		return mesh.Clock{Process: process, Millis: uint64(time.Since(began).Milliseconds())}
	}
}

// Idle members know each other's clocks from the start, and keep them fresh while they have a path. A reading is never ahead.
func TestClocksTravelWithIdleTraffic(t *testing.T) {
	const latency = 150 * time.Millisecond
	for name, site := range map[string]meshtest.Options{
		"plain":               {},
		"behind NAT":          {NAT: meshtest.NAT{Kind: meshtest.Symmetric}},
		"metered":             {Metered: true},
		"metered, behind NAT": {Metered: true, NAT: meshtest.NAT{Kind: meshtest.Symmetric}},
		"a metered leaf":      {Leaf: true, Metered: true},
		"a leaf":              {Leaf: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			n := meshtest.New(t, meshtest.Link{Delay: latency})
			server := n.Start("server", meshtest.Options{PassThrough: true, Hub: site.Leaf})
			site.PassThrough, site.Join, site.Clock = true, []*meshtest.Node{server}, clockOf(7)
			owner := n.Start("site", site)

			time.Sleep(10 * time.Second)
			for minute := range 20 {
				reading, age := server.Mesh.Clocks.Of(owner.Mesh.Self())
				behind := time.Duration(site.Clock().Millis-reading.Millis)*time.Millisecond - age
				member, _ := server.Member(owner)
				hasLapsed := member.Path == "" && site.Metered && minute > 0 // its router may forget an idle path

				// The packet may have waited for a WireGuard handshake, which takes up to a round trip and a half.
				isRight := reading.Process == 7 && age < 5*time.Minute && behind >= latency-time.Millisecond && behind <= 4*latency+time.Millisecond
				if isRight == hasLapsed {
					t.Fatalf("%s: on the path %q, the reading %+v is %v old, and was %v behind", name, member.Path, reading, age, behind)
				}
				time.Sleep(time.Minute)
			}

			if reading, _ := owner.Mesh.Clocks.Of(server.Mesh.Self()); reading != (mesh.Clock{}) {
				t.Errorf("%s: a member without a clock has sent %+v", name, reading)
			}
		})
	}
}
