package waits

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/chans"
	"github.com/serialspan/serialspan/mesh/identity"
)

const (
	// Limit is how long a wait may last before it counts as a problem.
	Limit = 20 * time.Second
	// minSpan is how long a program must have kept trying for its wait to count as a problem. This
	// excludes a single failed command.
	minSpan = Limit / 2
	// linger is how long a wait is kept after the program's last attempt. Docker and systemd restart a
	// program that was hung up within that time.
	linger = time.Minute
	// minQuiet is the shortest time without an attempt after which a program counts as gone. Its wait is then no longer
	// a problem, but continues if the program returns within linger.
	minQuiet = 10 * time.Second
	// idleAfter is the time without an attempt after which a wait counts as idle. It is longer than the
	// pause between two attempts of package use.
	idleAfter = 2500 * time.Millisecond
	// responseTimeout is how long an attempt must have lasted to show that the owner is not responding.
	responseTimeout = time.Second
	// queueTimeout replaces responseTimeout for a device that other consumers hold. With "busy: wait",
	// the owner responds after 3 s, and package use gives an attempt 5 s.
	queueTimeout = 4500 * time.Millisecond
	// maxRecords limits the waits without a stream, because a local user can request any number of
	// names.
	maxRecords = 1024
	// maxDeviceLen is the length to which Key.Device is truncated, in bytes.
	maxDeviceLen = 1000
)

// Causes of a wait, besides the errors of packages use, session and registry.
var (
	// ErrBroken means that the stream broke, or that the owner stopped sending on it.
	ErrBroken = errors.New("the connection keeps dropping")
	// ErrStuck means that the owner responds, but the device accepts no bytes.
	ErrStuck = errors.New("the device is not accepting data")
	// ErrTailStuck is like ErrStuck, for the last bytes of a program that has closed the port.
	ErrTailStuck = fmt.Errorf("%w left by a program that closed the port", ErrStuck)
)

// errAbandoned means that the program closed the port before the owner could respond. It does not
// replace the cause of an existing wait.
var errAbandoned = fmt.Errorf("%w yet", use.ErrNoAnswer)

// LineError says that the device does not run with the line settings of the program.
type LineError struct{ Wanted, InForce string }

// Error names both settings.
func (e *LineError) Error() string {
	return fmt.Sprintf("the program has set %s, but the device is using %s", e.Wanted, e.InForce)
}

// ConsumerKind is the kind of a Consumer.
type ConsumerKind string

// The kinds of consumers.
const (
	AttachmentConsumer    ConsumerKind = "attachment"
	UserConsumer          ConsumerKind = "user"
	HomeAssistantConsumer ConsumerKind = "Home Assistant"
)

// Consumer identifies who uses a device on this host.
type Consumer struct {
	Kind ConsumerKind
	ID   string // an attachment's path or address, or a user's number; empty for Home Assistant
}

// Attachment returns the Consumer for the attachment at a path or an address.
func Attachment(where string) Consumer { return Consumer{Kind: AttachmentConsumer, ID: where} }

// User returns the Consumer for all programs of a user.
func User(id int) Consumer { return Consumer{Kind: UserConsumer, ID: fmt.Sprint(id)} }

// String returns a name such as "attachment /run/serialspan/lock" or "user 1000".
func (c Consumer) String() string {
	if c.ID == "" {
		return string(c.Kind)
	}
	return string(c.Kind) + " " + c.ID
}

// Key identifies a consumer and its device. It stays the same when the program restarts.
type Key struct {
	Consumer Consumer
	Device   string // the query with which the consumer requests the device
}

// Wait describes a consumer whose bytes are not getting through.
type Wait struct {
	Key
	Kind, Claim string          // from the consumer's last OPEN; empty if it has sent none
	Owner       identity.NodeID // the host that the consumer last connected to; zero if none
	For         time.Duration
	Cause       error
	// IsProblem is true if the wait has lasted for Limit, consists of more than a single attempt, and the program is
	// still trying.
	IsProblem bool
	// Idle is true if the consumer is currently making no attempts. The caller should then check
	// whether the error in Cause still applies, and pass the result to Tracker.Checked.
	Idle bool

	lastAttempt time.Time
}

// Tracker observes the consumers of one agent. It is safe for concurrent use.
type Tracker struct {
	began chan struct{}

	mu        sync.Mutex // also guards all streams
	records   map[Key]*record
	denials   map[Key]Denial
	closed    map[Device]time.Time // when the last accepted stream to each device ended
	lastSweep time.Time            // when expired entries were last removed from closed
}

// record is the state of one Key.
type record struct {
	thinIn, thinOut shortfall // for the bytes from the device, and for those to the device

	kind, claim        string
	owner              identity.NodeID
	since, lastFailure time.Time     // when the wait began (zero if there is none), and when its cause last occurred
	lastAttempt        time.Time     // when the consumer last began an attempt
	longestPause       time.Duration // the longest time between two attempts of this wait
	cause              error
	dismissed          bool // Checked has reported that the cause is gone
	isHolderHidden     bool // Checked has missed another program that has the port open
	hasStuckBytes      bool // during this wait, a stream broke with unacknowledged bytes
	away               awayState
	streams            map[*stream]struct{}
}

// New returns a Tracker without waits.
func New() *Tracker {
	return &Tracker{began: make(chan struct{}, 1), records: map[Key]*record{}, denials: map[Key]Denial{}, closed: map[Device]time.Time{}}
}

// Began returns a channel that receives a signal when a wait begins, or another attempt fails.
func (t *Tracker) Began() <-chan struct{} { return t.began }

// Observe returns config with its Resolve and Dial wrapped, so that their results are recorded under
// key.
func (t *Tracker) Observe(key Key, config use.Config) use.Config {
	key.Device = strings.Clone(key.Device[:min(len(key.Device), maxDeviceLen)])
	resolve, dial := config.Resolve, config.Dial

	config.Resolve = func(ctx context.Context, query string) (use.Target, error) {
		began := t.noteAttempt(key)
		target, err := resolve(ctx, query)
		if err != nil {
			t.noteFailure(key, identity.NodeID{}, began, &use.TargetError{Err: err})
		}
		return target, err
	}

	config.Dial = func(ctx context.Context, owner identity.NodeID) (net.Conn, error) {
		began := t.noteAttempt(key)
		conn, err := dial(ctx, owner)
		switch {
		case err == nil:
			return &stream{Conn: conn, tracker: t, key: key, owner: owner, lastHeard: began}, nil
		case ctx.Err() != nil && time.Since(began) < responseTimeout:
			t.noteFailure(key, owner, began, errAbandoned)
		default:
			t.noteFailure(key, owner, began, fmt.Errorf("%w: %w", use.ErrNoAnswer, err))
		}
		return nil, err
	}

	return config
}

// noteAttempt records that the consumer is making an attempt, and returns the current time.
func (t *Tracker) noteAttempt(key Key) time.Time {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	if r := t.records[key]; r != nil {
		r.longestPause = max(r.longestPause, r.quietFor(now))
		r.lastAttempt = now
	}
	return now
}

func (t *Tracker) noteFailure(key Key, owner identity.NodeID, since time.Time, cause error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	r := t.recordLocked(key)
	r.owner = cmp.Or(owner, r.owner)
	t.waitLocked(r, since, cause)
}

// waitLocked begins a wait, or updates the cause of an existing one. mu is held.
func (t *Tracker) waitLocked(r *record, since time.Time, cause error) {
	switch {
	case r.since.IsZero():
		r.beginWait(since)
	case r.dismissed && errors.Is(r.cause, session.CodeOccupied) && errors.Is(cause, session.CodeOccupied):
		r.isHolderHidden = true // the other program runs in a container, so only an open detects it
	case r.dismissed:
		r.beginWait(since)
	case cause == errAbandoned:
		cause = r.cause
	}
	r.lastFailure = time.Now()
	r.cause = cause
	r.dismissed = false
	chans.Signal(t.began)
}

func (r *record) beginWait(since time.Time) {
	r.since = since
	r.isHolderHidden = false
	r.hasStuckBytes = false
	r.longestPause = 0
}

// quietFor returns how long the consumer has neither begun an attempt nor had a failure.
func (r *record) quietFor(now time.Time) time.Duration {
	return min(now.Sub(r.lastFailure), now.Sub(r.lastAttempt))
}

// responseTimeout returns how long the owner may take to respond to an OPEN. r may be nil.
func (r *record) responseTimeout() time.Duration {
	isWaiting := r != nil && !r.since.IsZero() && !r.dismissed
	if isWaiting && (errors.Is(r.cause, session.CodeBusy) || errors.Is(r.cause, session.CodeKicked)) {
		return queueTimeout
	}
	return responseTimeout
}

// canBeChecked reports whether the caller can detect that the cause is gone without using the device.
func (r *record) canBeChecked() bool {
	return r.cause != ErrStuck && !(r.isHolderHidden && errors.Is(r.cause, session.CodeOccupied))
}

// recordLocked returns the record of a key, and creates it if necessary. If there are too many records,
// it first drops the one without a stream whose last failure is oldest. mu is held.
func (t *Tracker) recordLocked(key Key) *record {
	if r := t.records[key]; r != nil && !r.isOver(time.Now()) {
		return r
	}
	if len(t.records) >= maxRecords {
		var oldest Key
		for k, r := range t.records {
			if o := t.records[oldest]; len(r.streams) == 0 && (o == nil || r.lastFailure.Before(o.lastFailure)) {
				oldest = k
			}
		}
		delete(t.records, oldest)
	}
	r := &record{streams: map[*stream]struct{}{}}
	t.records[key] = r
	return r
}

// isOver reports whether the record has neither a stream nor a recent wait, so that it can be removed.
func (r *record) isOver(now time.Time) bool {
	return len(r.streams) == 0 && (r.since.IsZero() || now.Sub(r.lastFailure) > linger)
}

// Waits returns all waits, sorted by key.
func (t *Tracker) Waits() []Wait {
	t.mu.Lock()
	defer t.mu.Unlock()

	now := time.Now()
	var all []Wait
	for key, r := range t.records {
		if r.isOver(now) {
			delete(t.records, key)
		} else if w := r.wait(now); w.Cause != nil {
			w.Key = key
			w.Kind = r.kind
			w.Claim = r.claim
			w.Owner = r.owner
			all = append(all, w)
		}
	}

	slices.SortFunc(all, func(a, b Wait) int {
		return cmp.Or(strings.Compare(a.Consumer.String(), b.Consumer.String()), strings.Compare(a.Device, b.Device))
	})
	return all
}

// wait returns the record's wait. Its Cause is nil if there is none.
func (r *record) wait(now time.Time) Wait {
	for s := range r.streams {
		if since, cause := s.fault(now); cause != nil {
			return Wait{For: now.Sub(since), Cause: cause, IsProblem: true}
		}
		if !s.stuckSince.IsZero() && !s.isSilent(now) {
			s.confirmFlow() // an idle stream may carry no frame for a long time
		}
		s.checkSilence(now)
		if !s.isFlowConfirmed {
			r.lastAttempt = now
		}
		if s.isAway(r) {
			r.lastFailure = now
		}
	}

	if now.Sub(r.lastFailure) > linger { // the wait has expired; only a stream of the same user's other program keeps the record
		r.since = time.Time{}
	}
	if r.since.IsZero() || r.dismissed {
		return Wait{}
	}

	isGone := r.quietFor(now) > max(minQuiet, 2*r.longestPause)
	return Wait{
		For:         now.Sub(r.since),
		Cause:       r.cause,
		Idle:        r.canBeChecked() && r.quietFor(now) > idleAfter,
		lastAttempt: r.lastAttempt,
		IsProblem:   now.Sub(r.since) >= Limit && r.lastFailure.Sub(r.since) >= minSpan && !isGone,
	}
}

// Checked updates the cause of an idle wait. A nil cause ends the wait. Checked does nothing if the
// consumer has made an attempt since Waits returned w.
func (t *Tracker) Checked(w Wait, cause error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	r := t.records[w.Key]
	if r == nil || !r.lastAttempt.Equal(w.lastAttempt) {
		return
	}
	r.dismissed = cause == nil
	if !r.dismissed {
		r.cause = cause
	}
}
