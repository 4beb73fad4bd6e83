package session

import (
	"encoding/binary"
	"fmt"
	"math"
	"time"
)

// When a line counts as too thin; see the package comment.
const (
	// The sender looks at its backlog every thinLook. The line is too thin if there was one for thinAfter,
	// and a tenth more was written than acknowledged meanwhile.
	sampleInterval, minShortfallTime = 2 * time.Second, 10 * time.Second
	// It must be seen at thinLooks looks in a row. After a pause of the process, one look spans any time.
	minShortfallSamples = 4
	// A backlog has at least minBacklog unsent bytes, and as many as the line carries in half a thinLook.
	minBacklog = 2 * fullPacket
	// The sums are halved at thinMemory, so that the rates follow a change.
	rateHalvingTime = 30 * time.Second
	// A THIN frame is repeated every thinRepeat, and counts for ThinLife.
	thinRepeat, ThinLife = 5 * time.Second, 20 * time.Second

	// thinSize is the size of the payload of a THIN frame.
	thinSize = 4 + 4
)

// Shortfall says that a line carries less than one side writes. The zero value: it carries all.
type Shortfall struct {
	Written, Carried uint32 // bytes/s, without any headers
}

// ParseThin returns the content of a THIN frame. ok is false for any other frame.
func ParseThin(f Frame) (s Shortfall, ok bool) {
	if f.Type != typeThin || len(f.Payload) < thinSize { // later versions may append fields
		return Shortfall{}, false
	}
	return Shortfall{Written: binary.BigEndian.Uint32(f.Payload), Carried: binary.BigEndian.Uint32(f.Payload[4:])}, true
}

// DescribeThin returns "cause; next step" if the line to a node is too thin for the device's bytes or for
// the program's, else "".
func DescribeThin(node string, device, program Shortfall) string {
	subject, short := "the device sends", device
	if short == (Shortfall{}) {
		subject, short = "the program writes", program
	}
	if short == (Shortfall{}) {
		return ""
	}
	kbit := func(bytes uint32) float64 { return float64(bytes) * 8 / 1000 }
	return fmt.Sprintf("the link to host %s is too slow: %s %.1f kbit/s, but the link carries only %.1f kbit/s, so the delay keeps growing; "+
		"send less, or use a faster link (a mobile plan may be past its data cap)", node, subject, kbit(short.Written), kbit(short.Carried))
}

// timedShortfall is a Shortfall with its time.
type timedShortfall struct {
	Shortfall
	at time.Duration
}

func (f timedShortfall) current(now time.Duration) Shortfall {
	if now-f.at > ThinLife {
		return Shortfall{}
	}
	return f.Shortfall
}

// rate sums bytes over time.
type rate struct {
	bytes float64
	time  time.Duration
}

func (r *rate) add(n uint64, d time.Duration) {
	r.bytes = r.bytes + float64(n)
	r.time = r.time + d
	if r.time >= rateHalvingTime {
		r.bytes = r.bytes / 2
		r.time = r.time / 2
	}
}

func (r *rate) perSecond() uint32 { return uint32(min(r.bytes/r.time.Seconds(), math.MaxUint32)) }

// shortfallMeter compares what is written with what the line carries.
type shortfallMeter struct {
	sampledAt          time.Duration
	end, base, dropped uint64 // of the sender, at that time
	written, carried   rate   // since there is a backlog
	backlogSamples     int    // that have found it

	own, peer, reported timedShortfall
}

// Shortfalls returns by how much the line is too thin for this side's bytes, and for the peer's.
func (e *End) Shortfalls(now time.Duration) (own, peer Shortfall) {
	return e.meter.own.current(now), e.meter.peer.current(now)
}

// restartSample leaves the time since the last look out of the rates.
func (e *End) restartSample(now time.Duration) {
	m := &e.meter
	m.sampledAt = now
	m.end = e.out.end
	m.base = e.out.base
	m.dropped = e.dropped
}

// sampleBacklog is called when an ACK has come. Bytes that a slow reader has not acknowledged are no
// backlog: they were sent.
func (e *End) sampleBacklog(now time.Duration) {
	m, s := &e.meter, &e.out
	lasted := now - m.sampledAt
	if lasted < sampleInterval {
		return
	}
	written, dropped := s.end-m.end, e.dropped-m.dropped
	carried := s.base - m.base - min(dropped, s.base-m.base)
	e.flight.update(written, carried, lasted, e.trips.allowed, e.IsLineFull())
	e.restartSample(now)
	unsent := s.sendLimit() - min(s.next, s.sendLimit())
	if dropped == 0 && unsent < max(minBacklog, carried/2) {
		m.written = rate{}
		m.carried = rate{}
		m.backlogSamples = 0
		m.own = timedShortfall{}
		return
	}
	if m.written.time == 0 || s.room() > s.limit/4 { // a full window slows the writer down
		m.written.add(written, lasted)
	}
	m.carried.add(carried, lasted)
	m.backlogSamples = m.backlogSamples + 1
	m.own = timedShortfall{}
	short := Shortfall{Written: m.written.perSecond(), Carried: m.carried.perSecond()}
	hasLasted := m.backlogSamples >= minShortfallSamples && m.carried.time >= minShortfallTime
	if hasLasted && short.Carried < short.Written-short.Written/10 {
		m.own = timedShortfall{short, now}
	}
}

// appendThin appends a THIN frame, if one is due.
func (m *shortfallMeter) appendThin(now time.Duration, dst []byte) []byte {
	short := m.own.current(now)
	isThin, wasThin := short != Shortfall{}, m.reported.Shortfall != Shortfall{}
	if isThin == wasThin && (!isThin || now-m.reported.at < thinRepeat) {
		return dst
	}
	m.reported = timedShortfall{short, now}
	dst = binary.BigEndian.AppendUint32(appendHeader(dst, typeThin, thinSize), short.Written)
	return binary.BigEndian.AppendUint32(dst, short.Carried)
}

// handleThin takes a THIN frame.
func (m *shortfallMeter) handleThin(now time.Duration, f Frame) {
	if short, ok := ParseThin(f); ok {
		m.peer = timedShortfall{short, now}
	}
}
