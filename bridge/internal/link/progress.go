package link

import "time"

// Progress says how far the peer has responded. A consumer uses it to tell a slow device from a stalled link.
type Progress struct {
	// Sent and Acknowledged are the results of Offsets.
	Sent, Acknowledged uint64
	// AckedAt is when Acknowledged last grew, and PongAt when the latest PONG arrived.
	AckedAt, PongAt time.Time
	// Received, Resumed and RoundTrip are the fields of Stats.
	Received  uint64
	Resumed   int
	RoundTrip time.Duration
	// ShortestRoundTrip is the lowest RoundTrip of the session, or 0 if there is none.
	ShortestRoundTrip time.Duration
	HasHeard          bool // a frame has arrived after OPEN and ACCEPT, on any stream
	IsClosed          bool
}

// progress holds the times of Progress, on the link's clock. Link.mu guards it.
type progress struct {
	acknowledged      uint64
	ackedAt, pongAt   time.Duration
	shortestRoundTrip time.Duration
}

func (p *progress) noteAck(now time.Duration, acknowledged uint64) {
	if acknowledged > p.acknowledged {
		p.acknowledged = acknowledged
		p.ackedAt = now
	}
}

func (p *progress) notePong(now, roundTrip time.Duration) {
	if p.pongAt == 0 || roundTrip < p.shortestRoundTrip {
		p.shortestRoundTrip = roundTrip
	}
	p.pongAt = max(now, 1)
}

// Progress returns the present progress.
func (l *Link) Progress() Progress {
	l.mu.Lock()
	defer l.mu.Unlock()
	return Progress{
		Sent: l.end.Sent(), Acknowledged: l.end.Acknowledged(),
		AckedAt: l.began.Add(l.progress.ackedAt), PongAt: l.began.Add(l.progress.pongAt),
		Received: l.stats.Received, Resumed: l.stats.Resumed, RoundTrip: l.end.RoundTrip(),
		ShortestRoundTrip: l.progress.shortestRoundTrip, HasHeard: l.hasReceived, IsClosed: l.closed,
	}
}

// Withdraw drops one write that the peer has not received. See session.End.Withdraw.
func (l *Link) Withdraw(from, until uint64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.end.Withdraw(from, until)
}
