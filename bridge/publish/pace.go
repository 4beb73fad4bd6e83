package publish

import "time"

// Each change of a device is sent to the whole cluster, and an application may open and
// close a device a thousand times a second. So the first 20 changes are reported at once,
// and then one a second.
const (
	paceBurst = 20
	paceGap   = time.Second
)

// pace limits how often something is reported. The zero value allows a whole burst.
type pace struct {
	full time.Time // when a whole burst is allowed again; may be in the past
}

// count counts a report. Changes of the hardware are reported without waiting. However many
// they are, they use up one burst at most.
func (p *pace) count() {
	now := time.Now()
	p.full = now.Add(min(max(p.full.Sub(now), 0)+paceGap, paceBurst*paceGap))
}

// wait returns how long the next report has to wait, paceGap at most; 0 or less: not at all.
func (p *pace) wait() time.Duration { return time.Until(p.full) - (paceBurst-1)*paceGap }
