package device

import (
	"bytes"
	"context"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/chans"
	"github.com/serialspan/serialspan/bridge/profile"
)

// A device that always answers is silent after unansweredWrites writes and answerTimeout without a
// byte. Fewer writes say nothing: a frame may be damaged, or need no answer. Bytes within writeGap are
// one write, because the network may split a frame.
const (
	unansweredWrites = 3
	writeGap         = 200 * time.Millisecond
	responseTimeout  = 5 * time.Second
)

// Limits of a rule's WhenSilent.
const (
	replugsPerHour = 3
	// replugPause is the least time between two replugs; a longer Expect replaces it.
	replugPause = 30 * time.Second
	// bootloaderTime is how long after a reset, or a change of baud rate or modem lines, a
	// bootloader may be at work. It is silent, and a loss of power may ruin the firmware.
	bootloaderTime = 10 * time.Minute
)

// silence notices that a device sends nothing. It only counts what passes the port, and writes
// nothing. Its clock stands still while the port is closed, or while its reader waits for a consumer.
type silence struct {
	changed chan struct{} // signals watch

	mu             sync.Mutex
	expect         time.Duration // 0: none
	alwaysResponds bool          // the device always answers
	mayReplug      bool          // it is replugged when it is silent

	openedAt    time.Time // of the port; zero: it is closed
	closedAt    time.Time
	lastByteAt  time.Time // the last byte, or the start of the clock; later by the time that the port was closed
	delivering  bool      // the reader waits for a consumer
	writes      int       // since the last byte, up to unansweredWrites
	lastWriteAt time.Time // the last that counted
	disturbedAt time.Time // see bootloaderTime
	resetAt     time.Time // see noteReset
	hasWritten  bool      // since the port was opened

	why        string      // for people; empty: the device is not silent
	replugged  []time.Time // the latest replugsPerHour, the oldest first
	replugging bool
	replugErr  error // of the last replug in this silence
}

// applySpec takes the settings from the device's rule and profile.
func (s *silence) applySpec(spec Want) {
	s.mu.Lock()
	defer s.mu.Unlock()
	expect := spec.Rule.Expect
	alwaysResponds := spec.Profile.AlwaysAnswers
	mayReplug := spec.Rule.WhenSilent == profile.Replug && spec.WhyNoReplug() == ""
	if expect == s.expect && alwaysResponds == s.alwaysResponds && mayReplug == s.mayReplug {
		return
	}
	if expect != s.expect {
		s.lastByteAt = time.Now()
		s.closedAt = time.Now()
	}
	s.expect = expect
	s.alwaysResponds = alwaysResponds
	s.mayReplug = mayReplug
	chans.Signal(s.changed)
}

// WhyNoReplug returns why the rule's WhenSilent must not or cannot act; "" if it may.
func (s Want) WhyNoReplug() string {
	for _, kind := range []string{s.Kind, s.Profile.Kind} {
		if !profile.MayReplugUnasked(kind) {
			return "the agent never replugs a " + kind + " automatically"
		}
	}
	if runtime.GOOS != "linux" && s.Present && !profile.IsGateway(s.Candidate.Path) {
		return "only a Linux host can replug a stick"
	}
	c := s.Candidate
	isUSB := c.Hardware.VID != "" && c.Hardware.Port != ""
	if s.Present && !isUSB && !profile.IsGateway(c.Path) {
		return "the device is neither a USB device nor a gateway"
	}
	return ""
}

func (s *silence) portOpened() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.openedAt = time.Now()
	if s.openedAt.Sub(s.closedAt) > redialGrace {
		s.writes = 0 // it was unplugged, and may answer now
	}
	s.lastByteAt = s.lastByteAt.Add(s.openedAt.Sub(s.closedAt))
	chans.Signal(s.changed)
}

func (s *silence) portClosed() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.openedAt = time.Time{}
	s.closedAt = time.Now()
	s.hasWritten = false
	chans.Signal(s.changed)
}

// noteBytes notes that the device has sent bytes. delivered follows when the port is read again.
func (s *silence) noteBytes() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.delivering = true
	s.writes = 0
	s.replugErr = nil
	if s.why != "" {
		chans.Signal(s.changed)
	}
}

func (s *silence) delivered() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.delivering = false
	if s.expect > 0 {
		s.lastByteAt = time.Now()
		s.closedAt = time.Now()
	}
}

func (s *silence) noteWrite(p []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.hasWritten = true
	if !s.alwaysResponds || s.delivering || s.writes == unansweredWrites {
		return
	}
	continuesLastWrite := s.writes > 0 && time.Since(s.lastWriteAt) < writeGap
	if continuesLastWrite || onlyAcknowledges(p) {
		return
	}
	s.writes++
	s.lastWriteAt = time.Now()
	if s.writes == unansweredWrites {
		chans.Signal(s.changed)
	}
}

// discountOutage notes that the device could not be reached for the last d, so its silence in that time says nothing.
func (s *silence) discountOutage(d time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.writes = 0
	s.why = ""
	s.lastByteAt = s.lastByteAt.Add(min(d, time.Since(s.lastByteAt)))
	chans.Signal(s.changed)
}

// disturb notes a reset, or a change of baud rate or modem lines.
func (s *silence) disturb() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.disturbedAt = time.Now()
}

// noteReset notes a deliberate reset, break or change of modem lines. Unlike disturb, it leaves out what any
// restart of a program may do: set the baud rate, and move DTR and RTS by closing and opening the port.
func (s *silence) noteReset() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.resetAt = time.Now()
}

// suggestsStall reports whether the device should have sent something since the port was opened, and no
// bootloader explains its silence. It does not wait for answerTimeout, because a program may restart sooner.
func (s *silence) suggestsStall() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	mayBeInBootloader := !s.resetAt.IsZero() && time.Since(s.resetAt) < bootloaderTime
	if s.openedAt.IsZero() || s.delivering || mayBeInBootloader {
		return false
	}
	isUnanswered := s.alwaysResponds && s.writes == unansweredWrites && s.hasWritten
	isOverdue := s.expect > 0 && min(time.Since(s.lastByteAt), time.Since(s.openedAt)) >= s.expect
	return isUnanswered || isOverdue
}

// noteReplug is Device.NoteReplug.
func (s *silence) noteReplug() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.writes = 0
	if !s.replugging {
		s.disturbedAt = time.Now()
		s.resetAt = time.Now()
	}
	chans.Signal(s.changed)
}

// evaluate updates why. It reports whether that has changed, whether to replug the device now, and when
// to judge again; zero: after a signal.
func (s *silence) evaluate() (changed, replug bool, next time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now, why := time.Now(), ""
	isDue := func(at time.Time) bool {
		if at.After(now) && (next.IsZero() || at.Before(next)) {
			next = at
		}
		return !at.After(now)
	}
	if s.delivering {
		s.lastByteAt = now
	}
	switch {
	case s.openedAt.IsZero():
		return false, false, next // a gateway that closes idle connections stays silent
	case s.expect > 0 && isDue(s.lastByteAt.Add(s.expect)):
		why = fmt.Sprintf("it has sent nothing for more than %v", s.expect)
	case s.writes == unansweredWrites && s.alwaysResponds && isDue(s.lastWriteAt.Add(responseTimeout)):
		why = "it has not responded to several writes"
	}
	changed = why != s.why
	s.why = why
	wantsReplug := why != "" && s.mayReplug && s.expect > 0
	if wantsReplug && isDue(s.nextReplugLocked()) {
		s.replugged = append(s.replugged[max(0, len(s.replugged)+1-replugsPerHour):], now)
		s.replugging = true
		replug = true
	}
	return changed, replug, next
}

// nextReplugLocked returns the earliest time for a replug. mu is held.
func (s *silence) nextReplugLocked() time.Time {
	limits := []time.Time{s.lastByteAt.Add(s.expect)}
	if !s.disturbedAt.IsZero() {
		limits = append(limits, s.disturbedAt.Add(bootloaderTime))
	}
	if n := len(s.replugged); n > 0 {
		limits = append(limits, s.replugged[n-1].Add(max(replugPause, s.expect)))
	}
	if len(s.replugged) == replugsPerHour {
		limits = append(limits, s.replugged[0].Add(time.Hour))
	}
	return slices.MaxFunc(limits, time.Time.Compare)
}

// watch calls onChange when the device falls silent or speaks again, and doReplug as its rule says,
// until ctx is done.
func (s *silence) watch(ctx context.Context, onChange func(), doReplug func() error) {
	for ctx.Err() == nil {
		changed, replug, next := s.evaluate()
		if changed {
			onChange()
		}
		if replug {
			err := doReplug()
			s.mu.Lock()
			s.replugging = false
			s.replugErr = err
			s.mu.Unlock()
			continue
		}
		var due <-chan time.Time
		if !next.IsZero() {
			due = time.After(time.Until(next))
		}
		select {
		case <-due:
		case <-s.changed:
		case <-ctx.Done():
		}
	}
}

// whySilent returns why the device counts as silent, "" if it does not.
func (s *silence) whySilent() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.why
}

// notes is Device.SilenceNotes.
func (s *silence) notes(spec *Want) (never, current string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case spec.Rule.WhenSilent == "":
	case !s.mayReplug:
		never = spec.WhyNoReplug()
	case s.replugErr != nil:
		current = fmt.Sprintf("when_silent failed: %v", s.replugErr)
	case !s.disturbedAt.IsZero() && time.Since(s.disturbedAt) < bootloaderTime:
		current = "when_silent is waiting, because a bootloader may be active for 10 minutes after a reset or a change of baud rate or modem lines"
	case len(s.replugged) == replugsPerHour && time.Since(s.replugged[0]) < time.Hour:
		current = "when_silent has replugged it three times within an hour, and is paused"
	}
	return never, current
}

// Z-Wave's acknowledgements are single bytes.
const zwaveACK, zwaveNAK, zwaveCAN = 0x06, 0x15, 0x18

// ASH is the framing of Silicon Labs' Zigbee radios. Its ACK and NAK frames are a control byte
// 10xxxxxx, two bytes of checksum, and the flag.
const (
	ashFlag, ashEscape, ashCancel = 0x7e, 0x7d, 0x1a
	ashTypeMask, ashAckOrNak      = 0xc0, 0x80
	ashAckSize                    = 3 // without escapes and flag
)

// onlyAcknowledges reports whether p has nothing but acknowledgements of Z-Wave or ASH. A radio
// answers none of them.
func onlyAcknowledges(p []byte) bool {
	for len(p) > 0 {
		switch first := p[0]; {
		case first == zwaveACK, first == zwaveNAK, first == zwaveCAN, first == ashCancel:
			p = p[1:]
		case first&ashTypeMask == ashAckOrNak:
			frame, rest, isWhole := bytes.Cut(p, []byte{ashFlag})
			if !isWhole || len(frame)-bytes.Count(frame, []byte{ashEscape}) != ashAckSize {
				return false
			}
			p = rest
		default:
			return false
		}
	}
	return true
}
