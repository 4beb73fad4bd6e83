package publish_test

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/registry"
	"github.com/serialspan/serialspan/tests/seeds"
)

// testHarmlessSteps is the second half of TestNamesKeepProtection.
func testHarmlessSteps(t *testing.T) {
	played := map[string]int{}
	for seed := range seeds.Few(t, 15) {
		synctest.Test(t, func(t *testing.T) {
			h := &household{workshop: &workshop{site: newSite(t), random: rand.New(rand.NewPCG(seed, 2)), played: played}}
			defer h.Close()
			for range 25 {
				h.step()
				h.check()
			}
		})
	}
	t.Log(played)
}

// household is a site at which a person adds equipment, and maintains it as the manual says.
type household struct {
	*workshop
	all    []*equipment
	bought int // numbers the sticks and the names
}

// equipment is a radio network, or a machine behind a generic adapter.
type equipment struct {
	name, serial string
	isRadio      bool
	options      profile.Choice      // what the person has set for it
	announced    registry.Protection // from its previous registry entry
}

func (h *household) step() {
	free := slices.Index(h.sockets[:], "")
	if len(h.all) == 0 || (free >= 0 && h.random.IntN(4) == 0) {
		h.add(free)
		return
	}

	e := pick(h.workshop, h.all...)
	socket := slices.Index(h.sockets[:], e.serial)
	switch n := h.random.IntN(8); {
	case n < 3:
		e.serial = h.buy(e.isRadio)
		h.tell("replace", e.name, e.serial)
		h.put(socket, e.serial)
		h.publish(ttyAt(socket), e.name, profile.Choice{})
	case n < 4:
		h.rename(e)
	case n < 6 && free >= 0:
		h.tell("move", e.name, free)
		h.put(free, e.serial)
	case n < 7:
		h.tell("restart")
		h.restart()
	default:
		h.tell("add a rule for a spare")
		h.rules = append(h.rules, profile.Rule{Match: profile.Match{Serial: h.buy(false)}, Line: lineAt(1200)})
		h.apply(false)
	}
}

// buy returns the serial number of a new stick.
func (h *household) buy(isRadio bool) string {
	h.bought++
	model := "FTD"
	if isRadio {
		model = pick(h.workshop, slices.Sorted(maps.Keys(radioModels))...)
	}
	return fmt.Sprint(model, "7Q", h.bought)
}

// add publishes new equipment under the default name, and then renames it.
func (h *household) add(socket int) {
	e := &equipment{isRadio: h.random.IntN(3) == 0}
	e.serial = h.buy(e.isRadio)
	if !e.isRadio {
		e.options.Line = pick(h.workshop, line.Settings{}, lineAt(2400), lineAt(9600))
		e.options.Options.Protocol = pick(h.workshop, "", profile.ProtocolModbus)
	}

	h.tell("add", e.serial, e.options.KeysMissingFrom(profile.Rule{}))
	h.put(socket, e.serial)
	e.name = h.publish(ttyAt(socket), "", e.options).Device
	h.all = append(h.all, e)
	h.check()
	h.rename(e)
}

func (h *household) rename(e *equipment) {
	h.bought++
	name := fmt.Sprint("device", h.bought)
	h.tell("rename", e.name, name)
	h.publish(e.name, name, profile.Choice{})
	e.name = name
}

func (h *household) check() {
	fail := func(format string, args ...any) {
		h.T.Fatalf("%s, after:\n%s", fmt.Sprintf(format, args...), strings.Join(h.steps, "\n"))
	}
	if problems := h.Publisher.Problems(); len(problems) > 0 {
		fail("the problems are %q, want none", problems)
	}

	for _, e := range h.all {
		got := h.portNamed(e.name).Settings
		wantLine := cmp.Or(radioModels[e.serial[:3]].line, cmp.Or(e.options.Line, line.Default()).String())
		if want := string(e.options.Options.Protocol); got.Line.Value != wantLine || got.Protocol.Value != want {
			fail("%s has line %s and protocol %q, want %s and %q", e.name, got.Line.Value, got.Protocol.Value, wantLine, want)
		}

		// A consumer makes this comparison if the name has also moved to another host.
		now := h.Device(e.name).Protection
		if losses := now.LossesSince(e.announced); len(losses) > 0 {
			fail("for %s, a consumer finds the losses %v, want none", e.name, losses)
		}
		e.announced = now
	}
}
