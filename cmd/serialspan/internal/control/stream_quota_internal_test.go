package control

import (
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/mesh/problem"
)

// A user who exceeds their stream quota is refused, without affecting other users. A problem is reported while the
// user is at the limit, and for a minute after a refusal.
func TestStreamQuota(t *testing.T) {
	for user, limit := range map[int]int{0: 1024, os.Geteuid(): 1024, os.Geteuid() + 1000: 256} {
		synctest.Test(t, func(t *testing.T) {
			var programs Programs
			who := Caller{User: user}
			wantProblems := func(when string, want int) {
				t.Helper()
				got := programs.Problems()
				if len(got) != want || (want > 0 && got[0].Code != problem.AgentStreamLimit) {
					t.Fatalf("user %d, %s: got the problems %v, want %d about the limit", user, when, got, want)
				}
			}

			for i := range limit {
				wantProblems("below the limit", 0)
				if !programs.streams.acquire(who) {
					t.Fatalf("user %d got %d streams, want %d", user, i, limit)
				}
			}
			wantProblems("at the limit", 1)
			if programs.streams.acquire(who) {
				t.Fatalf("user %d got more than %d streams", user, limit)
			}
			if !programs.streams.acquire(Caller{User: user + 1}) {
				t.Errorf("another user was refused while user %d was at the limit", user)
			}

			for range limit {
				programs.streams.release(who)
			}
			wantProblems("after the refused program has exited", 1)
			time.Sleep(time.Minute)
			wantProblems("a minute later", 0)
		})
	}
}
