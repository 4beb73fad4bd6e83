package line_test

import (
	"testing"

	"github.com/serialspan/serialspan/bridge/line"
)

func TestBytesPerSecond(t *testing.T) {
	for want, settings := range map[float64]line.Settings{
		0:    {},
		960:  {Baud: 9600, DataBits: 8},
		800:  {Baud: 9600, DataBits: 8, Parity: line.ParityEven, StopBits: line.StopTwo},
		1280: {Baud: 9600, DataBits: 5, StopBits: line.StopOneAndHalf},
	} {
		if got := settings.BytesPerSecond(); got != want {
			t.Errorf("%v carries %v bytes per second, want %v", settings, got, want)
		}
	}
}
