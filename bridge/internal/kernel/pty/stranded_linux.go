package pty

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/serialspan/serialspan/mesh/problem"
)

// searchTimeout is the longest time for which FindStranded may delay a hang-up. A search usually takes milliseconds.
const searchTimeout = 500 * time.Millisecond

// searches lets the terminals that one outage hangs up share a search of /proc.
var searches singleflight.Group

// Stranded records the programs that had a terminal open when it was hung up. The caller discards it when a program
// opens the terminal's successor. A Stranded does not change, and nil means that no program was hung up.
type Stranded struct {
	slave    slaveID
	programs []process // empty if they cannot be seen
	at       time.Time
}

// FindStranded returns the programs that have the terminal at node open. Call it just before the hang-up, because
// many programs close the terminal or exit right after it. A program must have the terminal open: if none is found,
// it counts as hidden.
func FindStranded(node string) *Stranded {
	s := &Stranded{at: time.Now()}
	slave, err := slaveAt(node)
	if err != nil {
		return s
	}

	var holders []process
	select {
	case found := <-searches.DoChan("", func() (any, error) { return holdersBySlave(), nil }):
		holders = slices.Clone(found.Val.(map[slaveID][]process)[slave])
	case <-time.After(searchTimeout):
		searches.Forget("")
	}

	// systemd may hold a terminal on behalf of a service.
	s.programs = withoutHeirs(slices.DeleteFunc(holders, func(p process) bool { return p.name == "systemd" }))
	s.slave = slave
	s.slave.isHungUp = true
	return s
}

// Problem returns what has become of the programs, without an object or advice. Its Since is the time of the hang-up.
// It reads /proc, and its result matters only once the programs have had time to open the port again.
//
//	a program still holds the terminal                     problem.AttachmentHungUp
//	it has closed the terminal, is a shell, or is hidden   problem.NoteHungUp
//	all programs have exited                               zero
func (s *Stranded) Problem() (found problem.Problem) {
	if s == nil {
		return found
	}
	if len(s.programs) == 0 {
		return problem.Problem{Code: problem.NoteHungUp, Since: s.at, Cause: "no program has opened the port since it was hung up"}
	}

	for _, p := range s.programs {
		holds := slices.Contains(slavesOf(p.pid), s.slave)
		switch who := fmt.Sprintf("%q (process %d)", p.name, p.pid); {
		case !p.isRunning():
		case holds && !p.isShell():
			return problem.Problem{Code: problem.AttachmentHungUp, Since: s.at, Cause: who + " still holds the port that was hung up"}
		case found.IsZero():
			found = problem.Problem{Code: problem.NoteHungUp, Since: s.at, Cause: who + " has not opened the port again since it was hung up"}
		}
	}
	return found
}

// isShell reports whether p is a shell. A shell often keeps a descriptor that only an earlier command has used. The
// name of a script's process is that of the script, so the executable decides.
func (p process) isShell() bool {
	executable, _ := os.Readlink(procPath(p.pid, "exe"))
	name := filepath.Base(strings.TrimSuffix(executable, " (deleted)"))
	return slices.Contains([]string{"sh", "ash", "bash", "busybox", "csh", "dash", "fish", "ksh", "mksh", "tcsh", "zsh"}, name)
}
