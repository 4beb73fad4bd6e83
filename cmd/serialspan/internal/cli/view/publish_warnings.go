package view

import (
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/output"
)

// bootTime is about how long a host needs to return after a power cut. A hold up to this time has expired by then.
const bootTime = time.Minute

// NoteReadableHistory adds a note if a publish command has set a history that every member can read. port is the
// response to request.
func NoteReadableHistory(p *output.Page, request client.PublishRequest, port client.SerialPort) {
	access := port.Access
	mayAllRead := access == client.PortAccess{} || access.Allow == "all" || access.AllowRead == "all"
	if request.History > 0 && mayAllRead {
		p.Note("%s; that is every member, until you restrict access in the port's rule", historyCaution)
	}
}

// NoteLockout adds a note if the session of a host that has lost power can block a published port for long.
func NoteLockout(p *output.Page, port client.SerialPort) {
	hold, _ := time.ParseDuration(port.Settings.Hold.Value) // 0 if it is empty
	busy := profile.Busy(port.Settings.Busy.Value)
	isExclusive := busy == profile.BusyRefuse || busy == profile.BusyWait
	if isExclusive && hold > bootTime {
		p.Note("with busy: %s, if a program's host loses power, it and all others are locked out for hold (%s); "+
			"to end that sooner, repeat the attach command there with --take", busy, output.Since(hold))
	}
}
