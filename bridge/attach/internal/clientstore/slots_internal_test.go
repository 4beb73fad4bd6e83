//go:build linux

package clientstore

import "testing"

func TestTerminalsComeFirst(t *testing.T) {
	for terminals, want := range map[int]int{0: 64, 250: 6, 256: 0, 300: 0} {
		slots := Slots{Terminals: func() int { return terminals }}
		got := 0
		for slots.acquire() == nil {
			got++
		}
		if got != want {
			t.Errorf("beside %d terminals, %d clients got a slot, want %d", terminals, got, want)
		}
	}
}
