package control

import (
	"encoding/binary"
	"net"
	"time"

	"github.com/serialspan/serialspan/bridge/session"
)

// pacedConn is a stream to another member that can report the state of its network link.
type pacedConn interface {
	Gap() time.Duration
	IsMetered() bool
}

// pacer tells a program that runs its own session whether the link is congested or metered. It inserts
// PACE frames between the owner's frames. A program treats any frame as proof that the owner is alive, so
// a PACE frame is only sent together with a frame from the owner.
type pacer struct {
	ownerConn pacedConn // nil if the device is on this host
	metered   bool
	lastSent  session.Pace

	header    []byte // bytes of the current frame's header that have been seen so far
	remaining int    // bytes of the frame's payload that are still to come
}

func newPacer(ownerConn net.Conn) *pacer {
	p := &pacer{header: make([]byte, 0, session.HeaderSize)}
	p.ownerConn, _ = ownerConn.(pacedConn)
	p.metered = p.ownerConn != nil && p.ownerConn.IsMetered()
	return p
}

// withPace returns b, the next bytes from the owner. It prepends a PACE frame if the pace has changed and
// b starts at a frame boundary.
func (p *pacer) withPace(b []byte) []byte {
	if p.ownerConn == nil {
		return b
	}
	pace := session.Pace{Gap: p.ownerConn.Gap(), Metered: p.metered}
	isBetween := len(p.header) == 0 && p.remaining == 0
	p.trackFrames(b)
	if !isBetween || pace == p.lastSent {
		return b
	}
	p.lastSent = pace
	return append(session.AppendPace(nil, pace), b...)
}

// trackFrames scans b to keep track of frame boundaries.
func (p *pacer) trackFrames(b []byte) {
	for len(b) > 0 {
		if n := min(p.remaining, len(b)); n > 0 {
			p.remaining -= n
			b = b[n:]
			continue
		}
		p.header = append(p.header, b[0])
		b = b[1:]
		if len(p.header) == session.HeaderSize {
			p.remaining = int(binary.BigEndian.Uint16(p.header[1:]))
			p.header = p.header[:0]
		}
	}
}
