package programs

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/serialspan/serialspan/registry"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestPlainJobSkipsNoLine interrupts a G-code job that ignores its timeouts, on a device and an attachment without
// options. The job must be hung up, or else continue, and the printer must never get a line after a lost one.
func TestPlainJobSkipsNoLine(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	lab.NeedTools(t, "nft")

	const short, pastHold = 3 * time.Second, 20 * time.Second
	playScenes(t, playJobs, outageOf(2*pastHold), outageOf(pastHold), replugOf(pastHold), crashOf(pastHold), replugOf(short), crashOf(short))
}

func playJobs(s *plainSite, fault siteFault) {
	t := s.t
	python := lab.PythonWithSerial(t)
	sender := func(port string) []string { return []string{python, "../clients/gcode_job.py", port} }

	var jobs []*printJob
	for _, method := range []accessMethod{viaPTY, viaTCP, viaRFC2217, viaRun} {
		job := &printJob{name: "printer-" + string(method)}
		printer := s.plugIn(job.name, func() *lab.TTY { return newLineDevice(t, '\n', job.execute) })
		job.sender = s.startThroughAgents(printer, "115200n81", method, sender)
		jobs = append(jobs, job)
	}
	for _, job := range jobs {
		wait.Until(t, "the first lines at "+job.name, func() bool { return len(job.executed()) >= 30 })
		if job.isHungUp() {
			t.Fatalf("%s: the job was hung up before the fault", job.name)
		}
	}

	s.endSetup()
	s.suffer(fault)

	for _, job := range jobs {
		enough := len(job.executed()) + 100 // more than a job can send during the fault
		wait.Until(t, "a hang-up or more lines at "+job.name, func() bool { return job.isHungUp() || len(job.executed()) >= enough })
	}
	for _, job := range jobs {
		wait.Until(t, "the return of "+job.name, func() bool {
			resolved, err := s.server.Client().Resolve(t.Context(), job.name)
			return err == nil && slices.Contains([]registry.State{registry.StateAvailable, registry.StateInUse}, resolved.Device.State)
		})
	}
	lab.Pass(t, 2*time.Second) // lines can still arrive after their job's hang-up

	for _, job := range jobs {
		lines := job.executed()
		t.Logf("%s: %d lines, hung up: %v", job.name, len(lines), job.isHungUp())
		if err := checkNumbers(lines); err != nil {
			t.Errorf("%s: %v", job.name, err)
		}
	}
}

// printJob is a process of clients/gcode_job.py, and its printer. The printer keeps its lines across a replug.
type printJob struct {
	name   string
	sender *lab.Process

	mu    sync.Mutex
	lines []string
}

// execute returns the printer's response to a line, after the time that the move takes.
func (j *printJob) execute(line string) string {
	j.mu.Lock()
	j.lines = append(j.lines, line)
	j.mu.Unlock()

	time.Sleep(50 * time.Millisecond)
	return "ok\n"
}

func (j *printJob) executed() []string {
	j.mu.Lock()
	defer j.mu.Unlock()
	return slices.Clone(j.lines)
}

func (j *printJob) isHungUp() bool { return strings.Contains(j.sender.Output(), "hung up at line") }

// checkNumbers returns an error unless the lines are the beginning of the job.
func checkNumbers(lines []string) error {
	for i, line := range lines {
		if want := fmt.Sprintf("N%d G1 X%d", i+1, (i+1)%200); line != want {
			return fmt.Errorf("the printer got %q, want %q", line, want)
		}
	}
	return nil
}
