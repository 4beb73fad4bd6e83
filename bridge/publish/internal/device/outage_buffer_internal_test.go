package device

import (
	"testing"

	"github.com/serialspan/serialspan/bridge/profile"
)

func TestWhichPortsMayWait(t *testing.T) {
	for path, want := range map[string]bool{"/dev/pts/99999": true, "/dev/ttyNONE0": false} {
		spec := Spec{Candidate: profile.Candidate{Path: path}}
		if got := spec.mayWaitWithoutFlow(); got != want {
			t.Errorf("%s may wait: %v, want %v", path, got, want)
		}
	}
}
