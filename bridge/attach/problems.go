package attach

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/serialspan/serialspan/registry/naming"
)

const (
	// contestLimit is how long clients of a listener may compete until that is a problem.
	contestLimit = 20 * time.Second
	// contestGap is the longest pause within one contest. Most clients connect again sooner.
	contestGap = 15 * time.Second
	// contestQuiet is how long a contest must pause, at least, until its problem ends.
	contestQuiet = 4 * time.Second
)

// contest says that a client of a listener does not get the device because of another client.
type contest struct {
	since, last time.Time     // zero: there is none
	pause       time.Duration // the longest within it
	client      string        // the address of the latest
	rivals      bool          // they take it from each other
}

// note counts a client that is refused, waits, or takes the device back.
func (c *contest) note(client string, rivals bool) {
	now := time.Now()
	if c.pause = max(c.pause, now.Sub(c.last)); c.pause > contestGap {
		c.since, c.pause = now, 0
	}
	c.last, c.client, c.rivals = now, client, rivals
}

// problem returns "cause; what to do", or "" if there is no contest that has lasted. A contest
// is over after twice its longest pause.
func (c contest) problem() string {
	switch {
	case time.Since(c.last) > min(max(2*c.pause, contestQuiet), contestGap), time.Since(c.since) < contestLimit, c.last.Sub(c.since) < contestLimit/2:
		return ""
	case c.rivals:
		return fmt.Sprintf("two clients keep taking the device from each other, one is %s; stop one of them, or set busy to refuse or wait", c.client)
	}
	return fmt.Sprintf("client %s has waited %v, since another client has the device; stop one of them", c.client, time.Since(c.since).Round(time.Second))
}

// staleLink is a link of a killed process that could not be removed.
type staleLink struct {
	path, node string
	err        error
}

// Problems returns what keeps going wrong on the local side of attachments. Each line is "object:
// cause; what to do". What goes wrong between an attachment and its device is in Statuses.
func (a *Attacher) Problems() []string {
	a.mu.Lock()
	attachments, stale := maps.Clone(a.attachments), a.staleLinks
	a.mu.Unlock()
	var all []string
	for _, l := range stale {
		if node, _ := os.Readlink(l.path); node == l.node && attachments[l.path] == nil {
			all = append(all, fmt.Sprintf("link %s: a killed agent has left it, and it may lead to another program's terminal: %v; remove it: rm %s", l.path, l.err, naming.ShellWord(l.path)))
		}
	}
	for _, id := range slices.Sorted(maps.Keys(attachments)) {
		t := attachments[id]
		t.mu.Lock()
		where, arbiter, unkept := t.where, t.arbiter, t.unkept
		t.mu.Unlock()
		if text := arbiter.problem(); text != "" {
			all = append(all, "attachment "+where+": "+text)
		}
		if text := t.parityProblem(); text != "" {
			all = append(all, "attachment "+where+": "+text)
		}
		if text := t.usbProblem(); text != "" {
			all = append(all, "attachment "+where+": "+text)
		}
		if unkept != nil {
			all = append(all, fmt.Sprintf("attachment %s: a restart of the agent will hang up its program: %v; check the service manager, with systemd FileDescriptorStoreMax of the unit", where, unkept))
		}
	}
	return all
}

// setUnkept notes why the terminal is not in the FileStore; nil: it is.
func (t *attachment) setUnkept(err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.unkept = err
}
