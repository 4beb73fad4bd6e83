package reachability

import (
	"testing"
	"time"

	"github.com/serialspan/serialspan/mesh"
)

// An agent cannot know how long a member was offline before its own start.
func TestTimeOfflineIsExactOnlyIfKnown(t *testing.T) {
	const waited = 2 * time.Minute
	for heard, want := range map[time.Duration]string{
		-1:        "offline for more than 2m0s",
		time.Hour: "offline for 1h0m0s",
	} {
		var s Silence
		m := mesh.Member{Name: "shed", State: mesh.Dead, Heard: heard}
		if got := s.nodeProblem(m, nil, nil, waited).Cause; got != want {
			t.Errorf("last heard %v ago: the cause is %q, want %q", heard, got, want)
		}
	}
}
