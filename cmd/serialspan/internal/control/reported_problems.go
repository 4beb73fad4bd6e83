package control

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry/naming"
)

const (
	// reportMemory is how long a reported problem lasts, unless its program reports it again.
	reportMemory = time.Minute
	// maxReports limits the problems of each user. Further ones are ignored until one has ended.
	maxReports = 16
	// maxReportText limits each text of a report, in characters.
	maxReportText = 400
)

// isProgramProblem reports whether a program may report a problem with this code.
func isProgramProblem(code problem.Code) bool {
	return isStranded(code) || slices.Contains([]problem.Code{
		problem.ModbusMixedUp, problem.ModbusTwoPrograms, problem.ModbusImpatient, problem.ModbusAnswerLate, problem.ModbusNotServed,
	}, code)
}

// isStranded reports whether the code is for a program that has not recovered from a hang-up. Such a report is never
// an event, so it has no kind.
func isStranded(code problem.Code) bool {
	return code == problem.AttachmentHungUp || code == problem.NoteHungUp
}

// reportedProblems holds the problems that only a program can detect, because it runs its own session. The zero
// value is ready.
type reportedProblems struct {
	mu      sync.Mutex
	reports []problemReport
}

// problemReport is the latest problem of one program with one device.
type problemReport struct {
	problem.Problem
	user  int
	owner identity.NodeID // two hosts may use the same device name
	at    time.Time
}

// add records a problem, or replaces the program's previous one. The caller has validated code and i.Device.
func (r *reportedProblems) add(who Caller, code problem.Code, i use.Incident) {
	object := reportObject(who, i)
	found := problem.New(code, object, cleanReportText(i.Text)).HiddenBy(problem.OfDevice(i.Device))
	found.Device = i.Device
	if !who.IsPrivileged() { // root must not mistake another user's words for the agent's
		found.Cause = "unverified report: " + found.Cause
		if found.Next != "" {
			found.Next = fmt.Sprintf("user %d's program suggests: %s", who.User, found.Next)
		}
	}
	report := problemReport{Problem: found, user: who.User, owner: i.Owner, at: time.Now()}

	r.mu.Lock()
	defer r.mu.Unlock()
	r.expireLocked()

	ofUser := 0
	for at, earlier := range r.reports {
		if earlier.user != who.User {
			continue
		}
		if earlier.Object == object && earlier.owner == i.Owner {
			r.reports[at] = report
			return
		}
		ofUser++
	}
	if ofUser < maxReports {
		r.reports = append(r.reports, report)
	}
}

// withdraw removes a problem that its program reports as over.
func (r *reportedProblems) withdraw(who Caller, code problem.Code, i use.Incident) {
	object := reportObject(who, i)

	r.mu.Lock()
	defer r.mu.Unlock()
	r.reports = slices.DeleteFunc(r.reports, func(report problemReport) bool {
		isSameSession := report.user == who.User && report.Object == object && report.owner == i.Owner
		return isSameSession && report.Code == code
	})
}

func (r *reportedProblems) problems() (all []problem.Problem) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.expireLocked()

	for _, report := range r.reports {
		all = append(all, report.Problem)
	}
	return all
}

func (r *reportedProblems) expireLocked() {
	r.reports = slices.DeleteFunc(r.reports, func(report problemReport) bool { return time.Since(report.at) >= reportMemory })
}

// reportObject returns the object of a program's problem.
func reportObject(who Caller, i use.Incident) string {
	return fmt.Sprintf("session of %s on %s", reporterName(who, i), i.Device)
}

// reporterName names the program of an incident. Only a privileged caller may choose the name, such as that of a pod.
func reporterName(who Caller, i use.Incident) string {
	switch {
	case i.Program != "" && who.IsPrivileged():
		return cleanReportText(i.Program)
	case i.Way == string(client.KindConsole):
		return fmt.Sprintf("user %d's console", who.User)
	}
	return fmt.Sprintf("user %d", who.User)
}

// cleanReportText makes a program's text safe for a terminal, and limits its length.
func cleanReportText(text string) string {
	return fmt.Sprintf("%.*s", maxReportText, naming.Printable(text))
}
