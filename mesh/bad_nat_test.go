package mesh_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/mesh/meshtest"
)

// A broken NAT entry drops all packets of a flow until the flow has been idle for a minute. The host behind the
// NAT must pause its retries to let the entry expire, but must never pause a working flow.
func TestBadNATEntryExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newNetwork(t, lan)
		o := meshtest.Options{Protocols: []string{"chat/1"}, PassThrough: true}
		server := net.Start("server", o)
		o.Join, o.NAT = []*meshtest.Node{server}, meshtest.NAT{Kind: meshtest.Cone}
		shed := net.Start("shed", o)

		time.Sleep(12 * time.Minute)
		if idle := shed.Silence(server); idle >= time.Minute {
			t.Fatalf("a working flow was idle for %v", idle)
		}

		net.Cut([]*meshtest.Node{shed}, []*meshtest.Node{server})
		took := until(t, 12*time.Minute, "the entry to expire", func() string {
			if shed.Silence(server) < time.Minute {
				return "retries keep it alive"
			}
			return ""
		})
		if took < 10*time.Minute {
			t.Errorf("the retries paused after %v, want at least 10m", took)
		}

		net.Heal([]*meshtest.Node{shed}, []*meshtest.Node{server})
		// The idle time includes the gap before the pause, so most of the pause may still be ahead.
		const pause, longestRetryGap = 75 * time.Second, 37500 * time.Millisecond
		until(t, pause+longestRetryGap, "one membership", func() string { return disagreement([]*meshtest.Node{shed, server}) })
		timeFirstByte(t, server, shed)
	})
}
