package inventory

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish/internal/device"
	"github.com/serialspan/serialspan/registry"
)

// While two sticks are briefly unplugged, another member claims to have them under different names. They keep
// their names on this host.
func TestOthersTakeNoNames(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		// The ports and the serial numbers sort in opposite orders.
		one, two := adapter("B77Q2M", "1-1"), adapter("A53X7K", "1-2")
		m := &machine{t: t, policy: profile.Policy{Publish: profile.PublishAll}}
		m.start()
		m.has("the first", list(one), "garage-serial 1-1")
		m.has("both", list(one, two), "garage-serial 1-1", "garage-serial-2 1-2")
		m.found.MarkOpened("garage-serial")
		m.found.MarkOpened("garage-serial-2")

		claim := func(here bool, names ...string) {
			all := []registry.Status{elsewhere(names[0], one.Hardware, here), elsewhere(names[1], two.Hardware, here)}
			moved, _ := m.found.UpdateOthers(all)
			for stick := range moved {
				m.found.MarkElsewhere(stick)
			}
		}

		m.has("the hub restarts", nil, "garage-serial away", "garage-serial-2 away")
		claim(true, "garage-serial", "garage-serial-2")
		m.has("they moved", nil)
		claim(false, "furnace", "pump")
		m.has("both are back", list(one, two), "garage-serial 1-1", "garage-serial-2 1-2")

		m.start()
		claim(true, "garage-serial", "garage-serial-2")
		m.has("after a restart", list(one, two), "garage-serial 1-1", "garage-serial-2 1-2")
	})
}

// A stick adopts a name from another host only once.
func TestNameFromOtherHostIsAdoptedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stick := adapter("A53X7K", "1-1")
		m := &machine{t: t, policy: profile.Policy{Publish: profile.PublishAll}}
		m.start()
		m.has("before", list(stick), "garage-serial 1-1")
		for i := range 5 {
			m.found.UpdateOthers([]registry.Status{elsewhere(fmt.Sprint("name", i), stick.Hardware, false)})
			m.has("after", list(stick), "name0 1-1")
		}
	})
}

// When the name template changes and changes back, each stick keeps its numeric suffix.
func TestSuffixesSurviveTemplateChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		one, two := adapter("B77Q2M", "1-1"), adapter("A53X7K", "1-2")
		rule := profile.Rule{Match: profile.Match{VID: "0403"}}
		m := &machine{t: t, policy: profile.Policy{Rules: []profile.Rule{rule}}}
		m.start()
		m.has("the first", list(one), "garage-serial 1-1")
		m.has("both", list(one, two), "garage-serial 1-1", "garage-serial-2 1-2")
		m.policy.Rules[0].Name = "localhost-{{.Kind}}"
		m.has("called otherwise", list(one, two), "localhost-serial 1-1", "localhost-serial-2 1-2")
		m.policy.Rules[0].Name = ""
		m.has("as before", list(one, two), "garage-serial 1-1", "garage-serial-2 1-2")
	})
}

// Swapping two sticks' names in the rules swaps the names of their devices.
func TestSwappedRules(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		one, two := adapter("A53X7K", "1-1"), adapter("B77Q2M", "1-2")
		rules := func(first, second string) profile.Policy {
			return profile.Policy{Rules: []profile.Rule{
				{Match: profile.Match{Serial: "A53X7K"}, Name: first}, {Match: profile.Match{Serial: "B77Q2M"}, Name: second},
			}}
		}
		m := &machine{t: t, policy: rules("door", "gate")}
		m.start()
		m.has("before", list(one, two), "door 1-1", "gate 1-2")
		m.policy = rules("gate", "door")
		m.has("after", list(one, two), "door 1-2", "gate 1-1")
	})
}

// Hundreds of boards are plugged in one after another. The number of devices stays bounded, and a device that has
// been opened keeps its name.
func TestManySticks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &machine{t: t, policy: profile.Policy{Publish: profile.PublishAll}}
		m.start()
		lock := adapter("B77Q2M", "1-2")
		m.has("the lock", list(lock), "garage-serial 1-2")
		m.found.MarkOpened("garage-serial")
		var wanted map[string]device.Spec
		for i := range 300 {
			time.Sleep(time.Minute)
			wanted, _ = rescan(m.found, list(adapter(fmt.Sprintf("A%05dX", i), "1-1")))
		}
		if w := wanted["garage-serial"]; len(wanted) > 200 || w.Candidate.Hardware != lock.Hardware {
			t.Errorf("got %d devices and garage-serial is %+v, want at most 200 and the lock", len(wanted), w.Candidate)
		}
	})
}

// Duplicate and invalid saved names, as from a manual edit, are replaced with valid ones.
func TestEditedNames(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &machine{t: t, policy: profile.Policy{Publish: profile.PublishAll}}
		one, two := adapter("B77Q2M", "1-1"), adapter("A53X7K", "1-2")
		m.kept = []Named{{Name: "garage-serial", Base: "garage-serial", Candidate: one}, {Name: "garage-serial", Base: "garage-serial", Candidate: two}, {Name: "no name", Base: "garage-serial", Candidate: adapter("C53X7K", "1-3")}}
		m.start()
		m.has("both", list(one, two, adapter("C53X7K", "1-3")), "garage-serial 1-1", "garage-serial-2 1-2", "garage-serial-3 1-3")
	})
}

// A stick that a rule selects by its udev symlink keeps its name while it is unplugged, even across a restart.
func TestNamedByLink(t *testing.T) {
	dir := t.TempDir()
	tty, link := filepath.Join(dir, "ttyUSB0"), filepath.Join(dir, "by-id")
	stick := adapter("A53X7K", "1-1")
	stick.Path = tty
	plug := func() {
		if err := errors.Join(os.WriteFile(tty, nil, 0o600), os.Symlink(tty, link)); err != nil {
			t.Fatal(err)
		}
	}

	plug()
	m := &machine{t: t, policy: profile.Policy{Publish: profile.PublishAll, Rules: []profile.Rule{{Match: profile.Match{Path: link}, Name: "door"}}}}
	m.start()
	m.has("here", list(stick), "door 1-1")

	if err := errors.Join(os.Remove(link), os.Remove(tty)); err != nil {
		t.Fatal(err)
	}
	m.has("unplugged", nil, "door away")
	m.start()
	m.has("after a restart", nil, "door away")

	plug()
	m.has("back", list(stick), "door 1-1")
}
