package agent

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestDamagedIdentityOnFullDisk starts an agent with a damaged identity file on a full disk. It must keep its
// identity, and repair the file once there is space. If both copies are damaged, it must refuse to start, and
// doctor must explain why.
func TestDamagedIdentityOnFullDisk(t *testing.T) {
	t.Parallel()
	disk := newDisk(t, 128)
	file := filepath.Join(disk.dir, "state", "identity")
	a := newSolo(t, disk.prefix, lab.Settings{"node": lab.Settings{"name": "solo", "state_dir": filepath.Dir(file)}})
	a.start(t)
	before, err := a.Status(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	a.stop(t)

	disk.run(t, "truncate", "-s", "0", file)
	disk.fill(t)
	a.start(t)
	a.wantProblem(t, "state file identity", "restored from its second copy")
	a.wantProblem(t, "state directory", file, "no space left on device")
	if after, err := a.Status(t.Context()); err != nil || after.ID != before.ID {
		t.Errorf("identity after the restart = %v, %v; want %v", after.ID, err, before.ID)
	}

	disk.free(t)
	// The manual promises a retry every 10 s.
	wait.Within(t, "all files to be written", 30*time.Second, func() error {
		problems, err := a.problems(t)
		if err == nil && strings.Contains(fmt.Sprint(problems), "no space left") {
			err = fmt.Errorf("problems are %q", problems)
		}
		return err
	})
	a.stop(t)
	disk.run(t, "grep", "-q", "^seed ", file)

	disk.run(t, "truncate", "-s", "100", file, file+".copy")
	a.begin(t)
	a.wantEnd(t, file, "restore the file")
	args := append(append([]string{}, disk.prefix...), lab.Program(t), "doctor", "--config", a.config)
	if out, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err == nil || !strings.Contains(string(out), file+" is damaged") {
		t.Errorf("doctor returned %v, want it to fail and report %s as damaged:\n%s", err, file, out)
	}
}
