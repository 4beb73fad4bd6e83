package registry_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/registry"
)

func TestLossesSince(t *testing.T) {
	type protection = registry.Protection
	const second = time.Second
	for title, test := range map[string]struct {
		was, now protection
		want     string
	}{
		"a gain":           {protection{}, protection{MaxStale: second, Protocol: "modbus", IsRestricted: true}, "[]"},
		"the same limit":   {protection{MaxStale: second}, protection{MaxStale: second}, "[]"},
		"a shorter limit":  {protection{MaxStale: second}, protection{MaxStale: second - 1}, "[]"},
		"a longer limit":   {protection{MaxStale: second}, protection{MaxStale: 2 * second}, "[max_stale is 2s instead of 1s]"},
		"only one way":     {protection{MaxStaleToDevice: second}, protection{MaxStale: second}, "[max_stale_to_device is off instead of 1s]"},
		"a negative limit": {protection{MaxStale: second}, protection{MaxStale: -1}, "[max_stale is off instead of 1s]"},
		"a different line": {protection{Line: "9600n81"}, protection{Line: "2400n81"}, "[line is 2400n81 instead of 9600n81]"},
		"a raw gateway":    {protection{Line: "9600n81"}, protection{}, "[]"},
		"no protocol":      {protection{Protocol: "modbus"}, protection{}, "[protocol is off instead of modbus]"},
		"another radio model": {
			protection{MaxStale: second, MaxStaleRadio: "zigbee", Line: "9600n81", LineRadio: "zigbee"},
			protection{MaxStale: 2 * second, MaxStaleRadio: "zigbee", Line: "2400n81", LineRadio: "zigbee"}, "[]",
		},
		"another radio kind": {
			protection{MaxStale: second, MaxStaleRadio: "zwave"}, protection{MaxStaleRadio: "zigbee"}, "[max_stale is off instead of 1s]",
		},
		"no allow": {protection{IsRestricted: true}, protection{}, "[allow is all instead of a list]"},
	} {
		if got := fmt.Sprint(test.now.LossesSince(test.was)); got != test.want {
			t.Errorf("%s: the losses are %s, want %s", title, got, test.want)
		}
	}
}

// The protection reaches the members. In a full entry, it is the first field to make room.
func TestProtectionNeedsRoom(t *testing.T) {
	full := registry.Protection{Record: 7, MaxStale: time.Second, MaxStaleToDevice: time.Minute, Protocol: "modbus", Line: "9600n81", IsRestricted: true}
	full.Revision = 3
	full.MaxStaleRadio, full.LineRadio, full.IsLineForAnyModel = "zwave", "zigbee", true
	d := registry.Device{Name: "lab", RuleLine: "9600n81", Labels: map[string]string{}, Protection: full}
	for size := 0; ; size++ {
		d.Labels[fmt.Sprint(size/60)] = strings.Repeat("x", size%60)
		member := node(t, 1)
		deliver(t, publish(t, node(t, 0), d), member)
		if got := member.Devices()[0].Device; got.Protection != full {
			if size == 0 || got.Protection.IsKnown() || got.RuleLine == "" {
				t.Errorf("with %d bytes of labels, members got %+v and the rule line %q, want an unknown protection and the line",
					size, got.Protection, got.RuleLine)
			}
			return
		}
	}
}

// A host that has lost its state learns its earlier devices, except those that it had withdrawn.
func TestEarlierDevices(t *testing.T) {
	before := node(t, 0)
	messages := publish(t, before, registry.Device{Name: "lock"}, registry.Device{Name: "withdrawn"})
	messages = append(messages, publish(t, before, registry.Device{Name: "lock", Kind: "zwave"})...)

	blank := node(t, 0)
	if _, err := blank.SetEpoch(5); err != nil {
		t.Fatal(err)
	}
	forged := append([]byte(nil), publish(t, before, registry.Device{Name: "lock", Kind: "zwave"}, registry.Device{Name: "forged"})[0].Wire...)
	forged[len(forged)-1]++
	_, _ = blank.Merge(forged) // it is too old to be checked
	deliver(t, messages, blank)

	if got := blank.EarlierDevices(); len(got) != 1 || got[0].Kind != "zwave" || len(blank.Devices()) > 0 {
		t.Errorf("the earlier devices are %+v, and the current ones %+v; want only the last entry of lock, and none", got, blank.Devices())
	}
}

// The stick's next host closes it only if it sees the flag, so the flag outlasts every other optional field.
func TestRestrictionIsLastToMakeRoom(t *testing.T) {
	d := registry.Device{Name: "lock", RuleLine: "9600n81", Labels: map[string]string{}}
	d.Protection = registry.Protection{Record: 7, MaxStale: time.Second, IsRestricted: true}
	sizesWithoutFlag, sawFlagAlone := 0, false
	for size := 0; ; size++ {
		d.Labels[fmt.Sprint(size/60)] = strings.Repeat("x", size%60)
		messages, err := node(t, 0).Publish([]registry.Device{d})
		if err != nil {
			break
		}

		member := node(t, 1)
		deliver(t, messages, member)
		got := member.Devices()[0].Device
		sawFlagAlone = sawFlagAlone || (got.Protection.IsRestricted && got.RuleLine == "")
		if !got.Protection.IsRestricted {
			sizesWithoutFlag++
		}
	}

	const flagSize = 4 // bytes: a key, a map, a key and a value
	if !sawFlagAlone || sizesWithoutFlag > flagSize {
		t.Errorf("the flag outlasted the rule line: %v, and %d sizes lacked it; want true and at most %d", sawFlagAlone, sizesWithoutFlag, flagSize)
	}
}

// An entry grows when its stick is unplugged. The stick's next host must still get it.
func TestUnpluggedStickStaysRestrictedAtTheSizeLimit(t *testing.T) {
	d := registry.Device{Name: "lock", Labels: map[string]string{}, Protection: registry.Protection{Record: 7, IsRestricted: true}}
	for size := 0; ; size++ {
		d.Labels[fmt.Sprint(size/60)] = strings.Repeat("x", size%60)
		if _, err := node(t, 0).Publish([]registry.Device{d}); err != nil {
			return
		}

		unplugged := d
		unplugged.State, unplugged.Detail = registry.StateAway, registry.DetailUnplugged+registry.DetailHeld
		messages, err := node(t, 0).Publish([]registry.Device{unplugged})
		member := node(t, 1)
		deliver(t, messages, member)
		if got := member.Devices(); err != nil || len(got) != 1 || !got[0].Device.Protection.IsRestricted {
			t.Fatalf("with %d bytes of labels, a member sees %+v, and the error is %v; want a restricted device", size, got, err)
		}
	}
}
