package agent

import (
	"strings"
	"testing"
)

func TestFitVersion(t *testing.T) {
	for version, want := range map[string]string{
		"":                                    "",
		"0.3.0":                               "0.3.0",
		"0.3.0-123-gb87831b-dirty":            "0.3.0-123-gb87831b-dirty",
		"0.3.0-1234-gb87831b-dirty":           "0.3.0-1234..87831b-dirty",
		"0.0.0-20261229192453-b87831bd5f0c":   "0.0.0-2026..b87831bd5f0c",
		"0.3.1-0.20261229192453-b87831bd5f0c": "0.3.1-0.20..b87831bd5f0c",
		"0.4.0 für\tmich\xff\x7f":             "0.4.0_f_r_mich__",
		strings.Repeat("ü", 1000):             "__________..____________",
	} {
		if got := fitVersion(version); got != want {
			t.Errorf("%q becomes %q, want %q", version, got, want)
		}
	}
}
