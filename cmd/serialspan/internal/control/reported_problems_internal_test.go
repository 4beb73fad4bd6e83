package control

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/problem"
)

// An ordinary user reports many long problems under a false name. They are bounded, printable and attributed to
// that user, and leave room for other users. Only a problem that is repeated lasts longer than a minute.
func TestReportedProblems(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var reported reportedProblems
		user := Caller{User: os.Geteuid() + 1000}
		for i := range 2 * maxReports {
			reported.add(user, problem.ModbusAnswerLate, use.Incident{Device: fmt.Sprint("bus", i), Program: "root", Text: strings.Repeat("\n", 1000)})
		}
		for _, p := range reported.problems() {
			isClean := len(p.Cause) <= len("unverified report: ")+maxReportText && !strings.Contains(p.Cause, "\n")
			if !isClean || !strings.Contains(p.Object, fmt.Sprint("user ", user.User)) {
				t.Fatalf("got the problem %q, want one short line that names the user", p)
			}
		}

		for step, want := range []int{maxReports + 1, maxReports + 1, 1, 1} {
			reported.add(Caller{}, problem.ModbusAnswerLate, use.Incident{Device: "bus0", Text: "late"})
			if got := len(reported.problems()); got != want {
				t.Errorf("after %d s: got %d problems, want %d", 30*step, got, want)
			}
			time.Sleep(30 * time.Second)
		}
	})
}
