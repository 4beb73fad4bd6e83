package owner

import (
	"os"
	"path/filepath"
	"slices"

	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/system"
	"github.com/serialspan/serialspan/registry"
)

// busMark is an empty file that exists from the first Modbus bus of an agent until a clean stop that leaves no
// answer owed. If the next agent finds it, answers to requests of the last one may still come. It needs no sync: after
// a loss of power they have come long ago. Only the publisher's goroutine changes it.
type busMark struct {
	path    string
	isSet   bool
	writing mesh.WriteLock // tells the status of a stuck write
}

// openBusMark also reports whether the last agent may have crashed. That is always so on a read-only disk, where
// that agent could not write the mark.
func openBusMark(dir string) (m *busMark, mayHaveCrashed bool) {
	m = &busMark{path: filepath.Join(dir, "modbus.running")}
	_, err := os.Stat(m.path)
	m.isSet = err == nil
	return m, m.isSet || !system.MayWrite(dir)
}

// update makes the file if one of the devices is a Modbus bus. After a failure the next call tries again.
func (m *busMark) update(devices []registry.Device) {
	if !m.isSet && slices.ContainsFunc(devices, func(d registry.Device) bool { return slices.Contains(d.Capabilities, session.CapabilityModbus) }) {
		m.writing.Lock()
		defer m.writing.Unlock()
		m.isSet = os.WriteFile(m.path, nil, 0o600) == nil
	}
}

// stop deletes the mark at a clean stop, unless answers may still come. If that fails, the next agent waits for late
// answers as it does after a crash.
func (m *busMark) stop(awaitsResponses bool) {
	if m.isSet && !awaitsResponses {
		_ = os.Remove(m.path)
	}
}
