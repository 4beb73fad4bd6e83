package sockport

import (
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/mesh/problem"
)

func TestTurnedAwayClientIsAProblem(t *testing.T) {
	for name, c := range map[string]struct {
		pause     time.Duration
		attempts  int
		hosts     int
		isProblem bool
	}{
		"every second":         {time.Second, 25, 1, true},
		"every minute":         {time.Minute, 3, 1, true},
		"for a moment":         {time.Second, 15, 1, false},
		"twice":                {30 * time.Second, 2, 1, false},
		"every five minutes":   {5 * time.Minute, 10, 1, false},
		"many strangers, once": {time.Second, 200, 200, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			var turned refusalTracker
			for i := range c.attempts {
				time.Sleep(c.pause)
				turned.note(&net.TCPAddr{IP: net.IPv4(192, 0, 2, byte(1+i%c.hosts)), Port: 40000 + i}, errTooMany)
			}

			p := turned.problem()
			if p.IsZero() == c.isProblem || len(turned.clients) > maxRefusedClients {
				t.Errorf("%s: problem %q with %d tracked clients, want a problem: %v, and at most %d clients", name, p, len(turned.clients), c.isProblem, maxRefusedClients)
			}
			if c.isProblem {
				if p.Code != problem.ClientTurnedAway {
					t.Errorf("%s: code = %s, want %s", name, p.Code, problem.ClientTurnedAway)
				}
				if want := "a client at 192.0.2.1 has waited"; !strings.HasPrefix(p.Cause, want) {
					t.Errorf("%s: cause = %q, want the prefix %q", name, p.Cause, want)
				}
				if !strings.Contains(p.Next, "max_clients") {
					t.Errorf("%s: next step = %q, want it to mention max_clients", name, p.Next)
				}
			}

			time.Sleep(min(max(2*c.pause, retryQuiet), refusalGap) + time.Millisecond)
			if p := turned.problem(); !p.IsZero() {
				t.Errorf("%s: problem %q after the attempts stopped, want none", name, p)
			}
		})
	}
}
