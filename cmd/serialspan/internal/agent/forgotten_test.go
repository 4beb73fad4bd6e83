package agent_test

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/mesh/meshtest"
	"github.com/serialspan/serialspan/tests/wait"
)

func TestStatusAfterAllMembersAreForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newClusterFixture(t, meshtest.Link{Delay: time.Millisecond})
		shed := f.start(&node{name: "shed"})
		cloud := f.start(&node{name: "cloud", join: []string{shed.addr.String()}})
		id := cloud.Status().ID.String()
		time.Sleep(5 * time.Second)
		cloud.crash()
		shed.stop()

		// Mark all members as forgotten, as happens after a week offline.
		if err := os.Rename(filepath.Join(shed.dir, "members"), filepath.Join(shed.dir, "forgotten")); err != nil {
			t.Fatal(err)
		}
		f.start(shed)
		wait.InVirtualTime(t, time.Minute, "the advice", shed.reports("serialspan nodes remove "+id))

		if _, err := shed.RemoveNode(t.Context(), id); err != nil {
			t.Fatal(err)
		}
		wait.InVirtualTime(t, time.Minute, "the problem to end", func() bool { return len(shed.Status().Problems) == 0 })
	})
}
