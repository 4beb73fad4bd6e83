package publish

import (
	"maps"
	"testing"
)

func TestBusNumbers(t *testing.T) {
	// Each string in boots lists the root hubs in the kernel's order. A letter names a controller: lower case for
	// its USB 2 hub, and upper case for its USB 3 hub.
	for name, test := range map[string]struct {
		stored []USBBus
		boots  []string
		want   busMap
	}{
		"first start":              {nil, []string{"aAb"}, busMap{1: 1, 2: 2, 3: 3}},
		"swapped controllers":      {nil, []string{"aAbB", "bBaA"}, busMap{1: 3, 2: 4, 3: 1, 4: 2}},
		"swapped versions":         {nil, []string{"aA", "Aa"}, busMap{1: 2, 2: 1}},
		"absent for one boot":      {nil, []string{"ab", "b", "ba"}, busMap{1: 2, 2: 1}},
		"replaced controller":      {nil, []string{"ab", "cb"}, busMap{1: 1, 2: 2}},
		"new one at a held number": {nil, []string{"a", "bac"}, busMap{1: 4, 2: 1, 3: 3}},
		"the older one returns":    {nil, []string{"a", "b", "ba"}, busMap{1: 3, 2: 1}},
		"indistinguishable hubs":   {nil, []string{"aab", "baa"}, busMap{1: 3, 2: 1, 3: 2}},
		"invalid stored number":    {[]USBBus{{Controller: "a", Version: "2", Number: -1}}, []string{"a"}, busMap{1: 1}},
	} {
		t.Run(name, func(t *testing.T) {
			var b *busNumbers
			for _, boot := range test.boots {
				var hubs []USBBus
				for i, letter := range boot {
					hub := USBBus{Controller: string(letter), Version: "2", Number: i + 1}
					if letter < 'a' {
						hub.Controller, hub.Version = string(letter-'A'+'a'), "3"
					}
					hubs = append(hubs, hub)
				}
				b = &busNumbers{known: test.stored, present: func() []USBBus { return hubs }, save: func(all []USBBus) { test.stored = all }}
				b.current()
			}

			b.save = func(all []USBBus) { t.Errorf("saved %v although nothing changed", all) }
			toStable, toKernel := b.current()
			if !maps.Equal(toStable, test.want) {
				t.Errorf("kernel to stable: %v, want %v", toStable, test.want)
			}
			for kernel, stable := range toStable {
				if toKernel[stable] != kernel {
					t.Errorf("%v is not the inverse of %v", toKernel, toStable)
				}
			}
		})
	}
}
