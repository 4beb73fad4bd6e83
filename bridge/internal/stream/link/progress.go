package link

import "time"

// Progress says how far the peer has responded. A consumer uses it to tell a slow device from a stalled link.
type Progress struct {
	// Sent and Acknowledged are the results of Offsets.
	Sent, Acknowledged uint64
	// AckedAt is when Acknowledged last grew.
	AckedAt time.Time
	// VerifiedAt is when Verify was last called while no earlier call awaited its PONG. AwaitsPong says that it still
	// does, and otherwise PongWait is how long that took.
	VerifiedAt time.Time
	AwaitsPong bool
	PongWait   time.Duration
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
	acknowledged uint64
	ackedAt      time.Duration

	verifiedAt, pongWait time.Duration
	awaitsPong, hasPong  bool
	shortestRoundTrip    time.Duration
}

func (p *progress) noteAck(now time.Duration, acknowledged uint64) {
	if acknowledged > p.acknowledged {
		p.acknowledged = acknowledged
		p.ackedAt = now
	}
}

func (p *progress) noteVerify(now time.Duration) {
	if !p.awaitsPong {
		p.awaitsPong = true
		p.verifiedAt = now
	}
}

func (p *progress) notePong(now, roundTrip time.Duration) {
	if !p.hasPong || roundTrip < p.shortestRoundTrip {
		p.shortestRoundTrip = roundTrip
	}
	if p.awaitsPong {
		p.pongWait = now - p.verifiedAt
	}
	p.hasPong = true
	p.awaitsPong = false
}

// Progress returns the present progress.
func (l *Link) Progress() Progress {
	l.mu.Lock()
	defer l.mu.Unlock()
	return Progress{
		Sent: l.end.Sent(), Acknowledged: l.end.Acknowledged(),
		AckedAt:    l.began.Add(l.progress.ackedAt),
		VerifiedAt: l.began.Add(l.progress.verifiedAt), AwaitsPong: l.progress.awaitsPong, PongWait: l.progress.pongWait,
		Received: l.stats.Received, Resumed: l.stats.Resumed, RoundTrip: l.end.RoundTrip(),
		ShortestRoundTrip: l.progress.shortestRoundTrip, HasHeard: l.hasReceived, IsClosed: l.closed,
	}
}

// Withdraw drops one write that the peer has not received. See session.End.Withdraw.
func (l *Consumer) Withdraw(from, until uint64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.end.Withdraw(from, until)
}
