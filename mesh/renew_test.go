package mesh_test

import (
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/mesh/meshtest"
)

// A sudden queueing delay of 1.4 s makes a fast path time out. The stream must survive, because a new connection
// would add to the congestion. After a real outage, the stream must end even if a queue follows, or it would
// deliver a stale command.
func TestOnlyAnOutageEndsStreams(t *testing.T) {
	for cut, stays := range map[time.Duration]bool{0: true, 3 * time.Second: false} {
		synctest.Test(t, func(t *testing.T) {
			n := newNetwork(t, meshtest.Link{Delay: 10 * time.Millisecond})
			shed := n.Start("shed", meshtest.Options{Protocols: []string{"chat/1"}})
			desk := n.Start("desk", meshtest.Options{Join: []*meshtest.Node{shed}})
			n.WaitFor(20*time.Second, "all to see all alive", allAlive(shed, desk))
			conn := echoStream(t, desk, shed)
			idleSession(t, conn, 100*time.Millisecond, 5*time.Second)

			queue := meshtest.Link{Delay: 700 * time.Millisecond}
			n.SetLink(desk, shed, queue)
			if cut > 0 {
				n.SetLink(desk, shed, meshtest.Link{Loss: 1})
				time.AfterFunc(cut, func() { n.SetLink(desk, shed, queue) })
			}

			command := []byte("unlock")
			if _, err := conn.Write(command); err != nil {
				t.Fatal(err)
			}
			_, err := io.ReadFull(conn, command)
			if err == nil {
				time.Sleep(5 * time.Second)
				_, err = conn.Write(command)
			}
			if (err == nil) != stays {
				t.Errorf("after an outage of %v, the stream's error is %v, want it to survive: %v", cut, err, stays)
			}
		})
	}
}
