package ordinary

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
)

// hostPatience is the shortest stall that an agent may report: its timeout for a silent stream.
const hostPatience = 2 * time.Second

// fault is something that must not happen on an ordinary day.
type fault struct {
	period   // in which a stall could have caused it; zero if no stall can
	kind     faultKind
	patience time.Duration
	subject  string
	text     string
}

// faultKind determines what can excuse a fault.
type faultKind int

const (
	otherFault faultKind = iota
	lostMessage
	reportedLoss // a gap, or a program's failure; excused together with a lost message
)

// lately returns the period that has lasted for d until now.
func lately(d time.Duration) period { return period{time.Now().Add(-d), time.Now()} }

// diary holds what has happened at a site. It is safe for concurrent use.
type diary struct {
	mu           sync.Mutex
	faults       []fault
	disturbances []disturbance
}

func (d *diary) addDisturbance(what disturbance) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.disturbances = append(d.disturbances, what)
}

// noteFault records a fault of a device, or of a host if dev is nil.
func (s *site) noteFault(dev *device, when period, format string, args ...any) {
	s.note(otherFault, dev, when, format, args...)
}

func (s *site) note(kind faultKind, dev *device, when period, format string, args ...any) {
	f := fault{period: when, kind: kind, patience: hostPatience, subject: "a host", text: fmt.Sprintf(format, args...)}
	if dev != nil {
		f.patience = dev.kind.patience
		f.subject = dev.String()
	}

	s.diary.mu.Lock()
	defer s.diary.mu.Unlock()
	s.diary.faults = append(s.diary.faults, f)
}

// pollStatus runs status on either host, as a monitoring script would.
func (s *site) pollStatus() {
	dice := s.dice("status")
	interval := []time.Duration{2 * time.Second, 5 * time.Second, 15 * time.Second}[dice.IntN(3)]
	for time.Until(s.hours.until) > interval {
		time.Sleep(interval)
		s.checkStatus(s.agents[dice.IntN(len(s.agents))])
	}
}

func (s *site) checkStatus(agent *lab.Agent) {
	printed, err := agent.Run("status", "--json")
	var status struct{ Problems []string }
	if err == nil {
		err = json.Unmarshal([]byte(printed), &status)
	}

	if err != nil || len(status.Problems) > 0 {
		s.noteFault(nil, lately(30*time.Second), "status on %s has the problems %q (error: %v)", agent.Name, status.Problems, err)
	}
}

// checkAssists checks at the end of the day that no assist has given up.
func (s *site) checkAssists() {
	sleepUntil(s.hours.until)
	for _, a := range s.attachments() {
		if dev := s.deviceNamed(a.Device); dev != nil && dev.kind.assist != "" && a.Assist != "on" {
			s.noteFault(dev, period{}, "the assist is %q, want it on", a.Assist)
		}
	}
}

func (s *site) attachments() []client.Attachment {
	all, err := s.server.Client().Attachments(s.t.Context())
	if err != nil {
		s.t.Errorf("list the attachments: %v", err)
	}
	return all
}

func (s *site) deviceNamed(name string) *device {
	for _, dev := range s.devices {
		if dev.String() == name {
			return dev
		}
	}
	return nil
}

// audit runs the final checks, once all programs have closed their ports, and reports the faults.
func (s *site) audit() {
	lab.Pass(s.t, time.Second+2*s.link.roundTrip) // the last command may be in flight

	messages := 0
	for _, dev := range s.devices {
		messages += s.compare(dev, "command", &dev.commands) + s.compare(dev, "reply", &dev.replies)
	}

	hasGapEvent := map[string]bool{}
	for _, agent := range s.agents {
		s.checkStatus(agent)
		s.checkEvents(agent, hasGapEvent)
	}
	for _, a := range s.attachments() {
		if a.Gaps > 0 && !hasGapEvent[a.Device] {
			s.noteFault(s.deviceNamed(a.Device), period{}, "the attachment counts %d gaps", a.Gaps)
		}
	}

	s.t.Logf("round trip %v, %d devices, %d disturbances, %d messages, of which the slowest took %v",
		s.link.roundTrip.Round(time.Millisecond), len(s.devices), len(s.diary.disturbances), messages, s.slowest.Round(time.Millisecond))
	s.report()
}

// compare checks that each message in one direction has arrived once and in order. It returns how many were sent.
func (s *site) compare(dev *device, what string, d *direction) int {
	sent, sentBytes := d.sent.contents()
	received, receivedBytes := d.received.contents()
	busiest := &dev.commands
	if dev.habit == onlyReads {
		busiest = &dev.replies
	}
	if d == busiest && len(sent) == 0 {
		s.noteFault(dev, period{}, "no %s was sent", what)
	}

	isComplete, next := true, 0
	noteLost := func(lost []message) {
		for _, m := range lost {
			isComplete = false
			s.note(lostMessage, dev, s.lifeOf(m, dev), "the %s %.20q was lost", what, m.text)
		}
	}
	for _, m := range received {
		skipped := slices.IndexFunc(sent[next:], func(candidate message) bool { return candidate.text == m.text })
		if skipped < 0 {
			s.noteFault(dev, period{}, "the %s %.40q is damaged, duplicated or out of order", what, m.text)
			continue
		}
		noteLost(sent[next : next+skipped])
		s.slowest = max(s.slowest, m.at.Sub(sent[next+skipped].at))
		next += skipped + 1
	}
	noteLost(sent[next:])

	if isComplete && dev.isTransparent() && !bytes.Equal(receivedBytes, sentBytes) {
		s.noteFault(dev, period{}, "each %s has arrived, but in %d bytes that differ from the %d that were sent", what, len(receivedBytes), len(sentBytes))
	}
	return len(sent)
}

// lifeOf returns the period in which a stall can make a message too old to be sent. It begins a moment early, because
// an agent that is still catching up with a stall dates new bytes from the start of that stall.
func (s *site) lifeOf(m message, dev *device) period {
	const catchUp = 100 * time.Millisecond
	return period{m.at.Add(-catchUp), m.at.Add(dev.kind.patience + 2*s.link.roundTrip)}
}

// alarming lists the events that must not occur.
var alarming = []client.EventKind{client.EventGap, client.EventHangup, client.EventProblem, client.EventLost}

// checkEvents checks an agent's events since dawn, and marks the devices that have a gap in them.
func (s *site) checkEvents(agent *lab.Agent, hasGapEvent map[string]bool) {
	answer, err := agent.Client().Events(s.t.Context(), "")
	if err != nil {
		s.t.Errorf("get the events of %s: %v", agent.Name, err)
	}

	for _, e := range answer.Events {
		last := time.Now().Add(-time.Duration(e.Ago))
		if !slices.Contains(alarming, e.Kind) || last.Before(s.hours.from) {
			continue
		}

		kind := otherFault
		if e.Kind == client.EventGap {
			kind = reportedLoss
			hasGapEvent[e.Device] = true
		}

		// Repeated events are merged, so a stall has to explain both the first and the last.
		for _, at := range slices.Compact([]time.Time{last.Add(-time.Duration(e.Over)), last}) {
			s.note(kind, s.deviceNamed(e.Device), period{at.Add(-4 * time.Second), at}, "event on %s: %s", agent.Name, e.Text)
		}
	}
}

// report fails the test for each fault that no stall explains. It shows the first few of each subject.
func (s *site) report() {
	const shown = 5
	counts, excused := map[string]int{}, map[string]int{}
	var first fault
	for _, f := range s.diary.faults {
		if s.isExcused(f) {
			excused[f.subject]++
			continue
		}

		if first.from.IsZero() {
			first = f
		}
		counts[f.subject]++
		if counts[f.subject] <= shown {
			s.t.Errorf("%s: %s%s", f.subject, f.text, s.describe(f.period))
		}
	}

	if len(excused) > 0 {
		s.t.Logf("faults that a stall of this machine excuses: %v", excused)
	}
	if len(counts) == 0 {
		return
	}

	var timeline strings.Builder
	slices.SortFunc(s.diary.disturbances, func(a, b disturbance) int { return a.from.Compare(b.from) })
	for _, d := range s.diary.disturbances {
		fmt.Fprintf(&timeline, "\n%6.2fs  %s", d.from.Sub(s.hours.from).Seconds(), d.text)
	}
	s.t.Logf("faults by subject: %v\nthe day began at %s:%s", counts, s.hours.from.Format(time.StampMilli), timeline.String())
	for _, agent := range s.agents {
		s.t.Logf("log of %s around the first fault:\n%s", agent.Name, linesDuring(agent.Log(), first.period))
	}
}

// linesDuring returns the lines of a log from a period. The lab prints only the end of each log.
func linesDuring(log string, p period) string {
	var kept strings.Builder
	for line := range strings.Lines(log) {
		stamp, _, _ := strings.Cut(strings.TrimPrefix(line, "time="), " ")
		if at, err := time.Parse(time.RFC3339Nano, stamp); err == nil && p.contains(at) {
			kept.WriteString(line)
		}
	}
	return kept.String()
}

func (s *site) isExcused(f fault) bool {
	isItsCause := func(loss fault) bool {
		return loss.kind == lostMessage && loss.subject == f.subject && loss.overlap(f.period) > 0 && s.isExcused(loss)
	}
	if f.kind == reportedLoss && slices.ContainsFunc(s.diary.faults, isItsCause) {
		return true
	}
	return s.stalls.excuses(f, s.ordinaryWait(f.period))
}

// ordinaryWait returns the round trip plus the longest disturbance in a period.
func (s *site) ordinaryWait(p period) time.Duration {
	var longest time.Duration
	for _, d := range s.diary.disturbances {
		longest = max(longest, d.overlap(p))
	}
	return max(s.roundTripAt(p.from), s.roundTripAt(p.until)) + longest
}

func (s *site) describe(p period) string {
	if p.from.IsZero() {
		return ""
	}

	_, stalled := s.stalls.within(p)
	return fmt.Sprintf(" (between %.2fs and %.2fs, of which the machine stalled for %v)", p.from.Sub(s.hours.from).Seconds(),
		p.until.Sub(s.hours.from).Seconds(), stalled.Round(time.Millisecond))
}
