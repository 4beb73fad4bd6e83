package inventory

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/registry"
	"github.com/serialspan/serialspan/registry/naming"
)

// settleTime is how long after the start sticks may still appear. Some hubs have many sticks to
// enumerate, and some sticks switch their USB mode first.
const settleTime = 10 * time.Second

// stickTable knows which stick is which, across replugs and restarts. It does not depend on the policy.
type stickTable struct {
	began time.Time
	hold  time.Duration // how long a stick without a unique serial number may take to move to another USB port

	byKey  map[string]*stick // by keyOf
	lastID int               // the most recently assigned stick.id
	// twins holds the keys that do not identify a single stick, for example because two such sticks were
	// plugged in together, or because the serial number is listed as not unique.
	twins map[string]bool
}

// newStickTable returns a table with the saved sticks, none of which is plugged in yet.
func newStickTable(saved []Named, hold time.Duration) *stickTable {
	t := &stickTable{began: time.Now(), hold: hold, byKey: map[string]*stick{}, twins: map[string]bool{}}

	given := map[string]bool{}
	for _, n := range saved {
		n.PortNumber = cmp.Or(n.PortNumber, ttyOf(n.Hardware))
		if n.ByPort {
			t.twins[Key(n.Candidate)] = true
		}

		s := t.newStick()
		s.Named = n
		if given[s.Name] || !naming.Valid(s.Name) { // the file was edited by hand
			s.setName("", "")
		}
		given[s.Name] = true
		s.unpluggedAt = t.began
		s.unseen = true
		t.byKey[t.keyOf(n.Candidate)] = s
	}
	return t
}

func (t *stickTable) newStick() *stick {
	t.lastID++
	return &stick{id: t.lastID}
}

// names returns the sticks that have a name, sorted by name. It also returns twins without a name,
// so that the next process knows that their serial number is not unique, and the main ttys of
// multiports.
func (t *stickTable) names() []Named {
	all := make([]Named, 0, len(t.byKey))
	for _, s := range t.byKey {
		isMainTTY := s.TTYs > 0 && s.wasWhole
		if s.Name != "" || t.hasLocalTwin(s) || isMainTTY {
			n := s.Named
			n.ByPort = t.twins[Key(s.Candidate)]
			all = append(all, n)
		}
	}
	slices.SortFunc(all, func(a, b Named) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(t.keyOf(a.Candidate), t.keyOf(b.Candidate)))
	})
	return all
}

// isSettled reports whether settleTime is over.
func (t *stickTable) isSettled() bool { return time.Since(t.began) >= settleTime }

// Key identifies hardware across replugs. It uses the serial number if there is one, otherwise the USB
// port, and otherwise the path. Sticks that share a serial number have the same key, whether the number
// is listed as not unique or they are twins.
func Key(c profile.Candidate) string {
	h := c.Hardware
	switch {
	case h.HasOwnSerial(), h.HasListedSerial():
		return strings.Join([]string{"usb", h.VID, h.PID, h.Serial, h.Interface}, ":")
	case h.VID != "":
		return strings.Join([]string{"usb", h.VID, h.PID, "port", h.Port, h.Interface}, ":")
	}
	return "path:" + c.Path
}

// keyOf returns the index of c in t.byKey. This is Key(c), followed by the USB port for twins.
func (t *stickTable) keyOf(c profile.Candidate) string {
	k := Key(c)
	if t.twins[k] {
		k += ":port:" + c.Hardware.Port
	}
	return k
}

// find returns the stick for the port c, or nil.
func (t *stickTable) find(c profile.Candidate) *stick { return t.byKey[t.keyOf(c)] }

// byPort reports whether c can be recognised only by its port.
func (t *stickTable) byPort(c profile.Candidate) bool {
	return c.Hardware.VID != "" && (!c.Hardware.HasOwnSerial() || t.twins[Key(c)])
}

// modelOf returns a string that is the same for all sticks of one model. Each port of a stick with
// several ports counts as a separate model.
func modelOf(c profile.Candidate) string {
	h := c.Hardware
	return strings.Join([]string{h.VID, h.PID, h.Serial, h.Interface}, ":")
}

// movedFrom handles a stick c that can be recognised only by its USB port, and that is new in this port.
// It returns the key of the known stick that was moved there, or "" if c is a new stick. A stick counts
// as moved only if exactly one stick of this model has vanished within the hold time, and exactly one
// has appeared.
func (t *stickTable) movedFrom(c profile.Candidate, candidates []profile.Candidate) (from string) {
	if !t.byPort(c) {
		return ""
	}

	newcomers := 0
	for _, o := range candidates {
		if modelOf(o) == modelOf(c) && t.find(o) == nil {
			newcomers++
		}
	}

	for k, s := range t.byKey {
		vanishedRecently := !s.isPluggedIn() && !s.unseen && time.Since(s.unpluggedAt) <= t.hold
		if modelOf(s.Candidate) != modelOf(c) || !vanishedRecently {
			continue
		}
		if from != "" {
			return "" // two sticks have vanished, and c could be either
		}
		from = k
	}

	if newcomers != 1 {
		return ""
	}
	return from
}

// stickOf returns the stick for the port c. If the inventory has none, it returns an unplugged one without a name.
func (t *stickTable) stickOf(c profile.Candidate) *stick {
	return cmp.Or(t.find(c), &stick{Named: Named{Candidate: c}, unpluggedAt: t.began})
}

// hardwareOf returns the part of a stick's hardware that identifies it.
func (t *stickTable) hardwareOf(s *stick) registry.Hardware {
	h := s.Hardware
	switch {
	case h.VID == "":
		return registry.Hardware{Path: s.Path}
	case !t.byPort(s.Candidate):
		h.Port = ""
	}
	return h
}

// loadStick reverses hardwareOf. It returns nil for the zero value.
func (t *stickTable) loadStick(h registry.Hardware) *stick {
	switch {
	case h == registry.Hardware{}:
		return nil
	case h.VID == "":
		return t.stickOf(profile.Candidate{Path: h.Path})
	}
	return t.stickOf(profile.Candidate{Hardware: h, PortNumber: ttyOf(h)})
}

// holder returns the key of the stick that has the name, or "" if the name is free. As a side effect, it
// removes the name from a stick that is no longer published.
func (t *stickTable) holder(name string) string {
	for k, s := range t.byKey {
		switch {
		case s.Name != name || name == "":
		case s.isPublished:
			return k
		default:
			s.setName("", "")
		}
	}
	return ""
}

// holders returns the published sticks by name.
func (t *stickTable) holders() map[string]*stick {
	all := map[string]*stick{}
	for _, s := range t.byKey {
		if s.Name != "" && s.isPublished {
			all[s.Name] = s
		}
	}
	return all
}

// rank sorts the extra ttys of multiports last. A host without saved names then gives the main tty the
// name without a suffix.
func (t *stickTable) rank(k string) int {
	if isExtraTTY(t.byKey[k].Candidate) {
		return 1
	}
	return 0
}
