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

// busMark is an empty marker file. The agent creates it when it publishes its first Modbus bus, and
// deletes it at a clean stop with no outstanding responses. If the next agent finds the file, responses
// to earlier requests may still arrive. The file needs no fsync, because after a power cut all responses
// have long since arrived. Only the publisher's goroutine changes it.
type busMark struct {
	path    string
	isSet   bool
	writing mesh.WriteLock // lets the status report a write that is stuck
}

// openBusMark checks for the file, and reports whether the previous agent may have crashed. On a
// read-only disk it always reports true, because that agent could not have written the file.
func openBusMark(dir string) (m *busMark, mayHaveCrashed bool) {
	m = &busMark{path: filepath.Join(dir, "modbus.running")}
	_, err := os.Stat(m.path)
	m.isSet = err == nil
	return m, m.isSet || !system.MayWrite(dir)
}

// update creates the file if one of the devices is a Modbus bus. After a failure, the next call tries again.
func (m *busMark) update(devices []registry.Device) {
	if !m.isSet && slices.ContainsFunc(devices, func(d registry.Device) bool { return slices.Contains(d.Capabilities, session.CapabilityModbus) }) {
		m.writing.Lock()
		defer m.writing.Unlock()
		m.isSet = os.WriteFile(m.path, nil, 0o600) == nil
	}
}

// stop deletes the file at a clean stop, unless responses may still arrive. If the deletion fails, the
// next agent waits for late responses, as it does after a crash.
func (m *busMark) stop(awaitsResponses bool) {
	if m.isSet && !awaitsResponses {
		_ = os.Remove(m.path)
	}
}
