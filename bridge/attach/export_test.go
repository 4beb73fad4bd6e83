package attach

import (
	"os"

	"github.com/serialspan/serialspan/bridge/line"
)

// WantedLine returns the line settings that an application has set on a PTY, as far as the Attacher
// has noticed.
func (a *Attacher) WantedLine(id string) line.Settings {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.attachments[id].wantedLine()
}

// IsRunning reports whether Run has begun and not ended.
func (a *Attacher) IsRunning() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.newContext != nil
}

// RecordedBaud returns the baud rate in the record: the one that an application has set.
func RecordedBaud(memory *os.File) uint32 {
	r, _ := readRecord(memory)
	return r.Wanted.Baud
}
