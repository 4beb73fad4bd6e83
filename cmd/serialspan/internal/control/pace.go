package control

import (
	"encoding/binary"
	"net"
	"time"

	"github.com/serialspan/serialspan/bridge/session"
)

// pacedConn is a stream to another member, which knows its line.
type pacedConn interface {
	Gap() time.Duration
	IsMetered() bool
}

// pacer tells a program that runs its session itself what the agent knows of the line. It puts PACE
// frames between the owner's frames. A program takes any frame for a sign of life of the owner, so none
// goes alone.
type pacer struct {
	ownerConn pacedConn // nil: the device is on this host
	metered   bool
	lastSent  session.Pace

	header    []byte // the part of a frame's header that has passed
	remaining int    // bytes of the frame's payload that are still to come
}

func newPacer(ownerConn net.Conn) *pacer {
	p := &pacer{header: make([]byte, 0, session.HeaderSize)}
	p.ownerConn, _ = ownerConn.(pacedConn)
	p.metered = p.ownerConn != nil && p.ownerConn.IsMetered()
	return p
}

// withPace returns the owner's next bytes, after a PACE frame if one is due and they begin a frame.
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

// trackFrames keeps track of where frames end.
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
