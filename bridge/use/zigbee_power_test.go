package use_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
)

// TestZigbeeStickWithoutPower checks that the program is hung up when its stick may have lost power, as on a
// cable, so that it reinitialises the stick. An active assist makes this unnecessary. The same goes for an RFXtrx.
func TestZigbeeStickWithoutPower(t *testing.T) {
	replug := func(z *zigbeeFixture) {
		present := z.fixture.Present
		z.fixture.Unplug()
		time.Sleep(3 * time.Second)
		z.fixture.Plug(present...)
	}
	restart := func(takes time.Duration) func(*zigbeeFixture) {
		return func(z *zigbeeFixture) { z.cut(func() { z.restartOwner(true); time.Sleep(takes) }) }
	}
	isOff := func(then func(*zigbeeFixture)) func(*zigbeeFixture) {
		return func(z *zigbeeFixture) {
			z.isIdle = true
			z.run(time.Second)
			z.program.out = []byte("\r\n") // non-ASH bytes turn the assist off
			z.run(time.Second)
			then(z)
		}
	}
	afterCrash := func(z *zigbeeFixture) {
		z.isIdle = true
		z.cut(func() { z.restartConsumer(true, func() {}); z.restartOwner(true) }) // both agents lose the assist's state
		time.Sleep(5 * time.Second)
		replug(z)
	}
	resetsAtOnce := func(z *zigbeeFixture) {
		present := z.fixture.Present
		z.fixture.Unplug()
		z.run(3 * time.Second) // the program gets ERROR, and sends RST
		z.fixture.Plug(present...)
	}

	const assist = session.AssistZigbee
	for name, c := range map[string]struct {
		kind    string
		assist  session.Assist
		happen  func(*zigbeeFixture)
		hangUps int
	}{
		"a replug":                               {kind: "zigbee", happen: replug, hangUps: 1},
		"a replug in a cut":                      {kind: "zigbee", happen: func(z *zigbeeFixture) { z.cut(func() { replug(z) }) }, hangUps: 1},
		"a reboot":                               {kind: "zigbee", happen: restart(20 * time.Second), hangUps: 1},
		"a restart of the agent":                 {kind: "zigbee", happen: restart(3 * time.Second)},
		"a cut":                                  {kind: "zigbee", happen: func(z *zigbeeFixture) { z.cut(func() { time.Sleep(20 * time.Second) }) }},
		"a replug with the assist":               {kind: "zigbee", assist: assist, happen: replug},
		"a replug that the program has heard of": {kind: "zigbee", assist: assist, happen: resetsAtOnce},
		"a reboot with the assist":               {kind: "zigbee", assist: assist, happen: restart(20 * time.Second)},
		"a replug while the assist is off":       {kind: "zigbee", assist: assist, happen: isOff(replug), hangUps: 1},
		"a reboot while the assist is off":       {kind: "zigbee", assist: assist, happen: isOff(restart(20 * time.Second)), hangUps: 1},
		"a replug after the assist's crash":      {kind: "zigbee", assist: assist, happen: afterCrash, hangUps: 1},
		"a replug of an RFXtrx":                  {kind: "rfxtrx", happen: replug, hangUps: 1},
		"a reboot with an RFXtrx":                {kind: "rfxtrx", happen: restart(20 * time.Second), hangUps: 1},
		"a restart of an RFXtrx's agent":         {kind: "rfxtrx", happen: restart(3 * time.Second)},
		"a restart of an RFXtrx's consumer":      {kind: "rfxtrx", happen: func(z *zigbeeFixture) { z.restartConsumer(false, func() {}) }},
		"a cut with an RFXtrx":                   {kind: "rfxtrx", happen: func(z *zigbeeFixture) { z.cut(func() { time.Sleep(20 * time.Second) }) }},
		"a replug of another device":             {kind: "zwave", happen: replug},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				z := newZigbeeFixture(t, c.assist, "ezsp", "", func(z *zigbeeFixture) { z.kind, z.owner.Policy.Profiles[0].Hold = c.kind, 2*time.Minute })
				z.isQuiet = true
				z.run(3 * time.Second)

				c.happen(z)
				time.Sleep(10 * time.Second)
				synctest.Wait()

				if got := z.eventsWith("was hung up"); got != c.hangUps || z.eventsWith("lost power") != c.hangUps {
					t.Errorf("%d hang-ups, want %d for the stick's power; events: %q", got, c.hangUps, z.events)
				}
				z.stop(use.ErrLocalClosed)
			})
		})
	}
}
