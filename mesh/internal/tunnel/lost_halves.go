package tunnel

import (
	"encoding/binary"
	"sync"
	"time"
)

// A thin line whose queue is shorter than a half drops the second half of every datagram, however often QUIC
// repeats it. So a receiver that gets only single halves asks for a missing one, which then crosses the line
// alone. The request is a header of a half without data: its part is that of the missing half plus askFlag.
// Members of 0.2.0 neither ask nor answer.
const (
	requestFlag = 0x80
	// requestAfter is longer than a relayed half takes at 16 kbit/s. A receiver asks at most that often.
	requestAfter = 450 * time.Millisecond
	// A half whose other half was asked for waits for askedLife: askAfter and the longest round trip.
	requestedTimeout = 5 * time.Second
	// A sender keeps the halves of keptDatagrams datagrams. It sends one again within keptLife and a round trip,
	// which is less than a session waits for an acknowledgement.
	keptDatagrams, keptLifetime = 8, 1500 * time.Millisecond
)

// sentHalves are the latest datagrams that were cut for one peer. Its zero value is ready, and it is safe for
// concurrent use.
type sentHalves struct {
	mu   sync.Mutex
	kept [keptDatagrams]struct {
		number uint32
		at     time.Duration
		whole  []byte // empty: a half was sent again
	}
}

func (s *sentHalves) keep(now time.Duration, number uint32, whole []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	k := &s.kept[number%keptDatagrams]
	k.number = number
	k.at = now
	k.whole = append(k.whole[:0], whole...)
}

// remove returns a datagram that was cut after a time, and forgets it. It returns nothing if there is none.
func (s *sentHalves) remove(number uint32, after time.Duration) (whole []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if k := &s.kept[number%keptDatagrams]; k.number == number && k.at >= after {
		whole, k.whole = k.whole, nil
	}
	return whole
}

// parseHalfRequest reads the payload of a datagram of kindHalf. ok is false if it is no request.
func parseHalfRequest(payload []byte) (part byte, number uint32, ok bool) {
	if len(payload) != halfHeader || (payload[0] != requestFlag|firstHalf && payload[0] != requestFlag|secondHalf) {
		return 0, 0, false
	}
	return payload[0] &^ requestFlag, binary.BigEndian.Uint32(payload[1:]), true
}

// sendHalfAgain answers a request. It does not wait.
func (t *Tunnel) sendHalfAgain(to *peer, part byte, number uint32) {
	to.mu.Lock()
	lifetime := keptLifetime + to.initiation.roundTrip
	to.mu.Unlock()
	whole := to.sentHalves.remove(number, t.now()-lifetime)
	switch {
	case len(whole) == 0 || to.route.Load() == nil:
	case t.isPaced(to):
		t.sendPaced(to, [2]*packet{t.buildHalf(to, part, number, whole)})
	default:
		t.ep.trySend(t.buildHalf(to, part, number, whole))
	}
}

// watchHalves is called when a half waits. While halves are joined, it costs one timer in each askAfter.
func (t *Tunnel) watchHalves(from *peer, after time.Duration) {
	if from.halves.isWatched.Swap(true) {
		return
	}
	time.AfterFunc(after, func() {
		from.halves.isWatched.Store(false)
		request, next := from.halves.request(t.now())
		if request != nil && from.route.Load() != nil {
			t.ep.trySend(t.ep.build(from.addr, kindHalf, nil, request))
		}
		if next > 0 {
			t.watchHalves(from, next)
		}
	})
}

// request returns the request that is due, if any, and the time until the next call; 0: none is needed. It leaves
// out halves that came before the last whole datagram: QUIC learns of their loss from that one.
func (j *reassembler) request(now time.Duration) (request []byte, next time.Duration) {
	j.mu.Lock()
	defer j.mu.Unlock()
	var oldest *half
	for _, h := range j.waiting {
		isWaiting := h.part != 0 && !h.isExpired(now)
		needsRequest := isWaiting && !h.isRequested && h.at >= j.joinedAt
		if needsRequest && (oldest == nil || h.at < oldest.at) {
			oldest = h
		}
	}
	if oldest == nil {
		return nil, 0
	}
	if left := oldest.at + requestAfter - now; left > 0 {
		return nil, left
	}
	oldest.isRequested = true
	return binary.BigEndian.AppendUint32([]byte{requestFlag | (firstHalf + secondHalf - oldest.part)}, oldest.number), requestAfter
}
