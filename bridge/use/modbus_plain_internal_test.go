package use

import (
	"testing"

	"github.com/serialspan/serialspan/bridge/line"
)

// The port's driver has ignored the rule's parity. Only a program that can choose parity has overridden the rule.
func TestRecommendedLineKeepsTheParityOfTheRule(t *testing.T) {
	rule := line.Settings{Baud: 9600, DataBits: 8, Parity: line.ParityEven}
	inForce := line.Settings{Baud: 19200, DataBits: 8}
	for isPTY, want := range map[bool]string{true: "19200e81", false: "19200n81"} {
		if got := recommendedLine(Options{Frameless: isPTY}, inForce, rule).String(); got != want {
			t.Errorf("on a PTY: %v; the note recommends %s, want %s", isPTY, got, want)
		}
	}
}
