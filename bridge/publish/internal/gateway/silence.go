package gateway

import "time"

const (
	// deadAfter is how long a gateway may be silent before its connection ends, unless a Keeper wants it.
	deadAfter = 20 * time.Second
	// maxSilence limits how long a Keeper can keep a silent connection. A firewall that has restarted drops the
	// connection's packets, and only a new connection gets through.
	maxSilence = 2 * time.Minute
	// maxRetransmitPause limits the kernel's backoff between retransmissions, which otherwise grows to 2 minutes. Only a
	// retransmission shows that the gateway is back, or has restarted.
	maxRetransmitPause = 5 * time.Second
	// maxProbePause replaces it while a connection that a Keeper may want is blocked. Whatever the socket's timeout is, the
	// kernel gives up after 15 probes (tcp_retries2), and those must last for maxSilence.
	maxProbePause = 12 * time.Second
	// keptPoll is how often a Port polls the kernel while it keeps a silent connection that is idle.
	keptPoll = 500 * time.Millisecond
)

// Keeper decides how long a Port keeps the connection to a silent gateway. Its methods must not block.
type Keeper interface {
	// MayKeep reports whether the device's bytes can wait. If not, the kernel ends a connection that has made no
	// progress for deadAfter.
	MayKeep() bool
	// KeepFor returns how long a silence may last. The result is raised to deadAfter, and limited to maxSilence.
	KeepFor(Outage) time.Duration
	// KeepingChanged is called when the result of Port.KeptFor becomes positive, and when the gateway responds again.
	KeepingChanged()
}

// Outage describes a connection whose gateway is silent.
type Outage struct {
	Since  time.Time
	Unsent int // the number of written bytes that the gateway has not acknowledged
	// HidesReturn says that the kernel may notice the gateway's return or restart a minute late. It sends no keepalives
	// while bytes are unacknowledged, and cannot limit the pause between its retransmissions.
	HidesReturn bool
}

// silence tracks how long the gateway has not responded. Port.mu guards it.
type silence struct {
	// heardAt is when the gateway was last known to respond. It is zero if the system does not report that.
	heardAt        time.Time
	keptSince      time.Time     // when the silence reached deadAfter; zero unless the connection is being kept
	timeout        time.Duration // the socket's timeout, as in setTimeout
	backoff        time.Duration // the socket's longest backoff, as in setMaxBackoff
	backsOffFreely bool          // the kernel ignores backoff
}

// hear updates heardAt from a poll of the socket.
func (s *silence) hear(socket socketState) {
	switch {
	case !socket.knowsSilence:
	case socket.isPausing(): // an old kernel probes a closed window as rarely as every 2 minutes
		s.heardAt = time.Now()
	case time.Since(s.heardAt) > socket.silence:
		s.heardAt = time.Now().Add(-socket.silence)
	}
}

// silenceLocked returns how long the gateway has sent nothing, or has acknowledged nothing, whichever is longer. On a
// healthy connection, it is up to keepaliveInterval. mu is held.
func (p *Port) silenceLocked() time.Duration {
	if p.silence.heardAt.IsZero() {
		return 0
	}
	lasted := time.Since(p.silence.heardAt)
	if !p.waitingSince.IsZero() {
		lasted = max(lasted, time.Since(p.waitingSince))
	}
	return lasted
}

// nextIdlePoll returns a channel that fires when an idle connection must be checked for silence, or nil if it
// never must.
func (p *Port) nextIdlePoll() <-chan time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.keeper == nil || p.silence.heardAt.IsZero() {
		return nil
	}
	return time.After(min(max(deadAfter-p.silenceLocked(), keptPoll), keepaliveInterval))
}

// checkSilence asks the Keeper what to do about the silence at the last poll. If the connection must be reset, it
// returns isDead. If the gateway responds again on a kept connection, it returns how long the silence has lasted.
func (p *Port) checkSilence() (isDead bool, ended time.Duration) {
	p.mu.Lock()
	isKnown, lasted, unsent := !p.silence.heardAt.IsZero(), p.silenceLocked(), p.queuedLocked()
	hidesReturn := unsent > 0 && p.silence.backsOffFreely
	p.mu.Unlock()
	if p.keeper == nil || !isKnown {
		return false, 0
	}

	mayKeep := p.keeper.MayKeep()
	isSilent := lasted >= deadAfter
	limit := deadAfter
	if mayKeep && isSilent {
		// The gateway may have been reachable until the first keepalive was due.
		since := time.Now().Add(keepaliveInterval - lasted)
		limit = min(p.keeper.KeepFor(Outage{Since: since, Unsent: unsent, HidesReturn: hidesReturn}), maxSilence)
	}

	p.mu.Lock()
	s := &p.silence
	wasKept := !s.keptSince.IsZero()
	isDead = isSilent && lasted >= limit && (mayKeep || wasKept)
	isKept := mayKeep && isSilent
	hasChanged := p.err == nil && !isDead && isKept != wasKept
	switch {
	case hasChanged && isKept:
		s.keptSince = time.Now().Add(deadAfter - lasted)
	case hasChanged:
		ended = deadAfter + time.Since(s.keptSince)
		s.keptSince = time.Time{}
	}
	if p.err == nil {
		p.adjustTimeoutLocked(mayKeep)
		p.adjustBackoffLocked(mayKeep)
	}
	p.mu.Unlock()

	if hasChanged {
		p.keeper.KeepingChanged()
	}
	return isDead, ended
}

// adjustTimeoutLocked keeps the kernel from ending a connection that a Keeper may want. The longer timeout still
// applies while this process is paused. mu is held.
func (p *Port) adjustTimeoutLocked(mayKeep bool) {
	timeout := deadAfter
	if mayKeep {
		p.makeAbortiveLocked() // after a crash, the kernel would go on sending for that long
		timeout = maxSilence
	}
	if mayKeep && p.socket.isFull && p.socket.unacked > 0 {
		timeout = 0 // the timeout would also end the connection to a gateway that is waiting for a slow device
	}

	if timeout != p.silence.timeout {
		p.silence.timeout = timeout
		setTimeout(p.conn, timeout)
	}
}

// adjustBackoffLocked keeps the kernel from running out of probes on a connection that a Keeper may want. mu is held.
func (p *Port) adjustBackoffLocked(mayKeep bool) {
	backoff := maxRetransmitPause
	if mayKeep && p.socket.isBlocked() {
		backoff = maxProbePause
	}

	if backoff != p.silence.backoff {
		p.silence.backoff = backoff
		setMaxBackoff(p.conn, backoff)
	}
}

// KeptFor returns for how long a Keeper has kept the connection to a silent gateway, beyond the usual limit. It is 0
// if the gateway is responding. The time keeps running if the connection has ended in that silence.
func (p *Port) KeptFor() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.silence.keptSince.IsZero() {
		return 0
	}
	return max(time.Since(p.silence.keptSince), time.Nanosecond)
}
