package agent_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/tests/wait"
)

// openPTY opens the PTY attachment of a device, and waits for its session.
func (f *loopbackFixture) openPTY(device string) (port *os.File) {
	f.t.Helper()
	wait.For(f.t, "the PTY of "+device, func() (err error) {
		port, err = os.OpenFile(filepath.Join(f.dir, device), os.O_RDWR|unix.O_NOCTTY, 0)
		return err
	})
	f.t.Cleanup(func() { port.Close() })

	wait.Until(f.t, "a session with "+device, func() bool {
		return slices.ContainsFunc(f.Attachments(), func(a client.Attachment) bool {
			return a.Device == device && a.State == client.AttachmentConnected
		})
	})
	return port
}

// giveToProcess hands the port over to a process that never uses it. It returns a function that ends the process.
func giveToProcess(t *testing.T, port *os.File) (exit func()) {
	cmd := exec.Command("cat")
	cmd.ExtraFiles = []*os.File{port}
	stdin, _ := cmd.StdinPipe()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	port.Close()

	exit = func() {
		_ = stdin.Close()
		_ = cmd.Wait() // fails if it is called twice
	}
	t.Cleanup(exit)
	return exit
}

// hungUpReports returns the problems and notes about stranded programs, as sorted lines of a device and a code.
func (f *loopbackFixture) hungUpReports() (all []string) {
	status := f.Status()
	for _, p := range slices.Concat(status.ProblemDetails, status.Notes) {
		if p.Code == problem.AttachmentHungUp || p.Code == problem.NoteHungUp {
			all = append(all, fmt.Sprint(p.Device, " ", p.Code))
		}
	}
	slices.Sort(all)
	return all
}

// Each device is named after what happens to its program in a hang-up. The stranded programs are hung up last, so any
// false report about the others is due before theirs. The test takes over 20 s, because PTYs need real time.
func TestStrandedPrograms(t *testing.T) {
	devices := []string{"exits", "reopens", "displaced", "closed", "holds", "hidden"}
	var rules []string
	for _, name := range devices {
		rules = append(rules, fmt.Sprintf("{match: {path: %s}, name: %s, hold: 1s}", tty(t), name))
	}
	f := newLoopbackFixture(t, base+"devices: {rules: ["+strings.Join(rules, ", ")+"]}\n")
	f.start()

	exit := map[string]func(){}
	for _, name := range devices {
		wait.Until(t, "the device "+name, f.available(name))
		f.attach(client.AttachmentSpec{Device: name, PTY: client.File{Link: filepath.Join(f.dir, name)}, Hangup: client.HangupOutage})
		port := f.openPTY(name)
		before, _ := os.Stat(port.Name())
		switch name {
		case "closed":
			port.Close()
			wait.Until(t, "the device is free", f.available(name))
		case "hidden": // the agent does not search its own process
		default:
			exit[name] = giveToProcess(t, port)
		}

		taker, err := f.ctl.OpenPort(t.Context(), name, client.PortOptions{Take: client.TakeForce})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { taker.Close() })
		if name != "closed" {
			wait.Until(t, "the hang-up of "+name, func() bool {
				now, err := os.Stat(port.Name())
				return err == nil && !os.SameFile(before, now)
			})
		}
		if name != "displaced" {
			taker.Close()
		}

		switch name {
		case "exits":
			exit[name]()
		case "reopens":
			f.openPTY(name) // the process still holds the old PTY too
		}
	}

	want := []string{"hidden note-hung-up", "holds attachment-hung-up"}
	wait.Until(t, "the last report", func() bool { return slices.Contains(f.hungUpReports(), want[0]) })
	if got := f.hungUpReports(); !slices.Equal(got, want) {
		t.Fatalf("status reports %q, want %q", got, want)
	}
	if f.problem(`"cat" (process `, "serialspan attach holds --pty $DIR/holds --hangup auto") == "" {
		t.Errorf("the problems are %q, want the process's name and advice", f.Status().Problems)
	}

	exit["holds"]()
	f.openPTY("hidden")
	wait.Until(t, "both reports end", func() bool { return len(f.hungUpReports()) == 0 })
}
