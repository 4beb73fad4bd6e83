package view

import (
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/output"
)

// NoteShortBuffer adds a note if a published port can fill its buffer in an outage before its hold time expires.
func NoteShortBuffer(p *output.Page, port client.SerialPort) {
	hold, _ := time.ParseDuration(port.Settings.Hold.Value) // 0 if it is empty
	settings, err := line.Parse(port.Settings.Line.Value)   // a raw gateway has no line settings
	if err != nil || !buffersReadings(port) {
		return
	}

	lasts := time.Duration(session.MaxBuffer / settings.BytesPerSecond() * float64(time.Second))
	if lasts < hold {
		p.Note("the buffer of %d MiB holds only %s of continuous data at %d baud, so a longer outage can lose readings despite hold",
			session.MaxBuffer>>20, output.Since(lasts), settings.Baud)
	}
}

// buffersReadings reports whether the user has set a hold time, and the device's data is kept for that long.
func buffersReadings(port client.SerialPort) bool {
	by, maxStale := port.Settings.Hold.By, port.StaleLimits.MaxStale.Value
	isHoldSet := by != client.ByDefault && by != client.ByProfile
	dropsOldData := maxStale != "" && maxStale != client.MaxStaleOff.String()
	return isHoldSet && !dropsOldData && port.Settings.Protocol.Value != "modbus"
}
