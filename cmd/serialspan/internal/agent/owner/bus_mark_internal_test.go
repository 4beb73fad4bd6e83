package owner

import (
	"testing"

	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/registry"
)

func TestBusMarkDetectsCrash(t *testing.T) {
	dir, bus := t.TempDir(), registry.Device{Capabilities: []string{session.CapabilityModbus}}
	for i, run := range []struct {
		device            registry.Device
		stops, findsCrash bool
	}{{registry.Device{}, false, false}, {bus, true, false}, {bus, false, false}, {bus, true, true}, {bus, true, false}} {
		mark, crashed := openBusMark(dir)
		if crashed != run.findsCrash {
			t.Errorf("start %d: crash detected = %v, want %v", i, crashed, run.findsCrash)
		}
		if mark.update([]registry.Device{run.device}); run.stops {
			mark.stop(false)
		}
	}

	mark, _ := openBusMark(dir)
	mark.update([]registry.Device{bus})
	mark.stop(true)
	if _, crashed := openBusMark(dir); !crashed {
		t.Error("stopping with outstanding responses removed the mark")
	}
}
