package view

import "testing"

// A gap of unknown size must not be displayed as zero bytes lost.
func TestGaps(t *testing.T) {
	for want, have := range map[string]string{"0": gaps(0, 0), "1 (size unknown)": gaps(1, 0), "2 (12 B)": gaps(2, 12)} {
		if have != want {
			t.Errorf("gaps returned %q, want %q", have, want)
		}
	}
}
