package dialogue

import "time"

// inspection checks how soon a program on a PTY reads a response that was on time. The zero value means that none is running.
type inspection struct {
	began    time.Time
	isSecond bool // the response was unread at the first check
}

func (i inspection) dueAt() time.Time {
	if i.isSecond {
		return i.began.Add(readTime)
	}
	return i.began.Add(offerPoll)
}

func (d *Dialogue) beginInspectionLocked(now time.Time) {
	if d.config.Terminal != nil && d.program.inspections < maxInspections {
		d.inspected = inspection{began: now}
		d.wakeLocked(d.inspected.dueAt())
	}
}

// inspectLocked checks whether the program has read its latest response.
func (d *Dialogue) inspectLocked(now time.Time) {
	i := &d.inspected
	if i.began.IsZero() {
		return
	}

	if !now.Before(i.dueAt()) {
		switch n, _, isVisible := d.config.Terminal.Unread(); {
		case !isVisible:
			*i = inspection{}
			return
		case n == 0 || i.isSecond:
			d.endInspectionLocked(n == 0)
			return
		}
		i.isSecond = true
	}
	d.wakeLocked(i.dueAt())
}

// endInspectionLocked records the result, if an inspection is running.
func (d *Dialogue) endInspectionLocked(wasRead bool) {
	if d.inspected.began.IsZero() {
		return
	}

	p := &d.program
	p.inspections++
	p.isPrompt = p.isPrompt || wasRead
	if wasRead && !d.inspected.isSecond {
		p.readsAtOnce++
	}
	d.inspected = inspection{}
}
