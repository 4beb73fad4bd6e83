package session

import (
	"encoding/binary"
	"fmt"
	"math"
	"time"

	"github.com/serialspan/serialspan/mesh/problem"
)

// These constants decide when a link is reported as too slow for the data that is written to it.
const (
	// The sender samples its backlog every sampleInterval. The link is too slow if a backlog has lasted
	// for minShortfallTime, and less than 90 % of the bytes written in that time were acknowledged.
	sampleInterval, minShortfallTime = 2 * time.Second, 10 * time.Second
	// minShortfallSamples is how many consecutive samples must show the backlog. Time alone is not
	// enough, because one sample can be arbitrarily long if the process was paused.
	minShortfallSamples = 4
	// minBacklog is the smallest number of unsent bytes that counts as a backlog. A backlog must also be
	// at least half of what the link carried during the sample.
	minBacklog = 2 * fullPacket
	// rateHalvingTime is the measured time at which a rate's sums are halved, so that the rate follows
	// changes.
	rateHalvingTime = 30 * time.Second
	// A THIN frame is repeated every thinRepeat. A reported shortfall expires after ThinLife.
	thinRepeat, ThinLife = 5 * time.Second, 20 * time.Second

	// thinSize is the size of the payload of a THIN frame.
	thinSize = 4 + 4
)

// Shortfall describes a link that carries less data than one side writes. The zero value means that the
// link keeps up.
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

// ThinProblem describes a link to the host node that is too slow. device and program are the shortfalls of the two
// directions. The problem has no Object, and is zero if both shortfalls are.
func ThinProblem(node string, device, program Shortfall) problem.Problem {
	subject, short := "the device sends", device
	if short == (Shortfall{}) {
		subject, short = "the program writes", program
	}
	if short == (Shortfall{}) {
		return problem.Problem{}
	}
	kbit := func(bytes uint32) float64 { return float64(bytes) * 8 / 1000 }
	return problem.Problem{
		Code: problem.PathThin,
		Cause: fmt.Sprintf("the link to host %s is too slow: %s %.1f kbit/s, but the link carries only %.1f kbit/s, so the delay keeps growing",
			node, subject, kbit(short.Written), kbit(short.Carried)),
		Next: "send less, or use a faster link (a mobile plan may be past its data cap)",
	}
}

// timedShortfall is a Shortfall with the time at which it was measured, received or sent.
type timedShortfall struct {
	Shortfall
	at time.Duration
}

// current returns the shortfall, or the zero value if it has expired.
func (f timedShortfall) current(now time.Duration) Shortfall {
	if now-f.at > ThinLife {
		return Shortfall{}
	}
	return f.Shortfall
}

// rate computes an average data rate in which recent samples weigh more.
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

// shortfallMeter compares the rate at which this side writes with the rate that the link carries.
type shortfallMeter struct {
	sampledAt          time.Duration // when the current sample began
	end, base, dropped uint64        // sender.end, sender.base and sender.dropped at sampledAt
	ownerDropped       uint32        // dater.dropped at sampledAt
	skipped            uint64        // dropped offsets that the peer has acknowledged since sampledAt
	written, carried   rate          // average rates since the backlog began
	backlogSamples     int           // number of consecutive samples with a backlog

	// own is the shortfall that this side measured, and peer is the one in the peer's last THIN frame.
	// reported is the one in this side's last THIN frame.
	own, peer, reported timedShortfall
}

// Shortfalls returns the current shortfall of the outgoing direction (own) and of the incoming direction
// (peer).
func (m *shortfallMeter) Shortfalls(now time.Duration) (own, peer Shortfall) {
	return m.own.current(now), m.peer.current(now)
}

// restartSample begins a new sample, and discards the one in progress. ownerDropped is dater.dropped.
func (m *shortfallMeter) restartSample(now time.Duration, s *sender, ownerDropped uint32) {
	m.sampledAt = now
	m.end = s.end
	m.base = s.base
	m.dropped = s.dropped
	m.ownerDropped = ownerDropped
	m.skipped = 0
}

// sampleBacklog runs after each ACK, and updates the rates and the shortfall once per sampleInterval.
// Only unsent bytes that fit in the peer's window count as a backlog. So a slow reader at the peer is
// not mistaken for a slow link. Each sample also goes to f.
func (m *shortfallMeter) sampleBacklog(now time.Duration, s *sender, ownerDropped uint32, f *flight, roundTrip time.Duration) {
	lasted := now - m.sampledAt
	if lasted < sampleInterval {
		return
	}

	// The peer also acknowledges dropped bytes, often in a later sample than the one in which they were dropped.
	written, acked := s.end-m.end, s.base-m.base
	dropped, droppedByOwner := s.dropped-m.dropped, uint64(ownerDropped-m.ownerDropped)
	carried := acked - min(m.skipped+droppedByOwner, acked)
	f.update(written, carried, lasted, roundTrip, s.isCongested)

	// The owner also drops commands that have arrived in time, if the device is unplugged.
	hasDroppedUnsent := dropped > droppedByOwner
	hasLinkCausedDrops := hasDroppedUnsent || (dropped > 0 && s.isCongested)
	m.restartSample(now, s, ownerDropped)

	unsent := s.sendLimit() - min(s.next, s.sendLimit())
	if !hasLinkCausedDrops && unsent < max(minBacklog, carried/2) {
		m.written = rate{}
		m.carried = rate{}
		m.backlogSamples = 0
		m.own = timedShortfall{}
		return
	}

	// A nearly full window slows the writer down, so such samples would understate its rate.
	if m.written.time == 0 || s.room() > s.limit/4 {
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

// handleThin stores the shortfall from the peer's THIN frame.
func (m *shortfallMeter) handleThin(now time.Duration, f Frame) {
	if short, ok := ParseThin(f); ok {
		m.peer = timedShortfall{short, now}
	}
}
