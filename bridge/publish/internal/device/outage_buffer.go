package device

import (
	"cmp"
	"path"
	"path/filepath"
	"strings"
	"time"

	"github.com/serialspan/serialspan/bridge/capture"
	"github.com/serialspan/serialspan/bridge/internal/incident"
	"github.com/serialspan/serialspan/bridge/internal/stream/link"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/session"
)

// detectionTime is the longest time from the start of an outage to the start of the hold time, on an unmetered link.
const detectionTime = 15 * time.Second

// outageBuffer decides how much of the device's data a session keeps in an outage, and reports what does not fit.
type outageBuffer struct {
	parts
	lease *lease
}

// setOutageBuffer applies the decisions of an outageBuffer to the link of a new lease.
func (p parts) setOutageBuffer(l *lease) {
	b := outageBuffer{parts: p, lease: l}
	config := link.OutageBuffer{Budget: p.config.Buffers, Limit: b.limit}
	if !l.readOnly { // a replay of the history also waits for room, but does not keep the port from being read
		config.OnFull = b.reportFull
	}
	l.link.SetOutageBuffer(config)
}

// limit returns how many bytes the line can send in an outage that the session survives. It returns 0 unless the
// session may linger or the user has asked for a hold time, and for data that becomes stale.
func (b outageBuffer) limit() int {
	spec := b.spec()
	isMonitor := b.lease.kind == capture.SessionKind
	outage := b.holdTime(b.lease) + detectionTime
	if b.mayLinger(b.lease) {
		outage = session.Linger + detectionTime
	} else if !spec.IsHoldSet || spec.Rule.MaxStale > 0 || isMonitor {
		return 0
	}

	return int(min(b.settings.inForce().BytesPerSecond()*outage.Seconds(), session.MaxBuffer))
}

// reportFull records a gap, unless the device can wait while its port is not read. The driver drops the bytes, so
// their number is unknown. The few kilobytes that the driver still holds follow the gap's control.
func (b outageBuffer) reportFull() {
	if b.settings.inForce().Flow != line.FlowNone || b.spec().mayWaitWithoutFlow() {
		return
	}

	l := b.lease
	l.gaps.Add(1)
	l.report(incident.Lost(incident.FromDevice, 0, "the buffer filled up in an outage"))
	l.notifyLoss(session.Control{Kind: session.KindGap, Unknown: true})
	b.history.Add(capture.Event{Kind: capture.Gap, Direction: capture.FromDevice, Unknown: true})
	b.log.Warn("buffer filled up in an outage, bytes from the device may be lost", "session", l.link.ID, "node", l.peer, "unknown", true)
}

// mayWaitWithoutFlow reports whether the device's transport has its own flow control, as USB CDC, sockets and PTYs do.
func (s *Spec) mayWaitWithoutFlow() bool {
	isACM := s.Candidate.Driver == "cdc_acm" || strings.HasPrefix(path.Base(s.Candidate.Path), "ttyACM")
	return isACM || s.isGateway() || s.isPTY()
}

// isPTY reports whether the port has no hardware, and its path leads to a PTY, such as one of socat or QEMU.
func (s *Spec) isPTY() bool {
	target, _ := filepath.EvalSymlinks(s.Candidate.Path) // after an error, the path itself decides
	return s.Candidate.Hardware.VID == "" && strings.HasPrefix(cmp.Or(target, s.Candidate.Path), "/dev/pts/")
}
