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

// A device that always responds counts as silent after unansweredWrites writes and a further responseTimeout
// without a byte from it. Fewer writes prove nothing, because a frame may be corrupted or need no response. Writes
// within writeGap count as one, because the network may split a frame.
const (
	unansweredWrites = 3
	writeGap         = 200 * time.Millisecond
	responseTimeout  = 5 * time.Second
)

// A device counts as polled once it has responded to pollsToLearn writes in a row, and has sent nothing else. One
// response proves nothing, because a command may have started a stream of readings.
const pollsToLearn = 2

// responsePause is the longest pause within one response. Later bytes were sent unasked.
const responsePause = 200 * time.Millisecond

// polling detects a device that sends only when it is asked. Such a device is not silent while nobody asks it.
type polling struct {
	answered    int       // responses since the device last sent unasked, up to pollsToLearn
	askedAt     time.Time // time of the first write since the device's last byte; zero if there is none
	lastAskedAt time.Time // time of the last write
	lastByteAt  time.Time
}

func (p *polling) noteWrite(now time.Time) {
	p.lastAskedAt = now
	if p.askedAt.IsZero() {
		p.askedAt = now
	}
}

func (p *polling) noteBytes(now time.Time) {
	isAfterResponse := p.askedAt.IsZero() && now.Sub(p.lastByteAt) > responsePause
	p.lastByteAt = now

	switch {
	case isAfterResponse, now.Sub(p.lastAskedAt) > responseTimeout:
		p.answered = 0
	case !p.askedAt.IsZero():
		p.answered = min(p.answered+1, pollsToLearn)
	}
	p.askedAt = time.Time{}
}

func (p *polling) isPolled() bool { return p.answered == pollsToLearn }

// awaitsPoll reports whether the device is polled and has responded to the last write.
func (p *polling) awaitsPoll() bool { return p.isPolled() && p.askedAt.IsZero() }

// These constants limit the replugs that a rule's WhenSilent triggers.
const (
	replugsPerHour = 3
	// replugPause is the minimum time between two replugs. If the rule's Expect is longer, that applies instead.
	replugPause = 30 * time.Second
	// bootloaderTime is how long a bootloader may be active after a reset, or after a change of baud rate or modem
	// lines. A bootloader is silent, and cutting its power may corrupt the firmware.
	bootloaderTime = 10 * time.Minute
)

// silence detects a device that has stopped sending. It only observes the port's traffic, and writes nothing. Time
// does not count as silence while the port is closed, or while the pump waits for a consumer.
type silence struct {
	changed chan struct{} // wakes watch

	mu             sync.Mutex
	expect         time.Duration // longest normal silence, from the rule's Expect; 0 if there is no limit
	alwaysResponds bool          // the profile says that the device responds to every command
	mayReplug      bool          // the device may be replugged when it is silent

	openedAt time.Time // when the port was opened; zero while it is closed
	closedAt time.Time
	// lastByteAt is the time of the last byte from the device, or the start of the measurement. It is moved
	// forward by any time during which the port was closed.
	lastByteAt  time.Time
	delivering  bool      // the pump is delivering bytes, and may be waiting for a consumer
	writes      int       // number of writes since the last byte from the device, up to unansweredWrites
	lastWriteAt time.Time // time of the last write that was counted in writes
	disturbedAt time.Time // time of the last event that may have started a bootloader; see disturb
	resetAt     time.Time // time of the last deliberate reset; see noteReset
	hasWritten  bool      // bytes have been written since the port was opened
	polling     polling   // updated only if expect is set

	why        string      // message that explains the silence; empty if the device is not silent
	replugged  []time.Time // times of the last replugsPerHour replugs, oldest first
	replugging bool
	replugErr  error // error of the last replug during the current silence
}

// applySpec reads the settings from the device's rule and profile.
func (s *silence) applySpec(spec Spec) {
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
		s.polling = polling{}
	}
	s.expect = expect
	s.alwaysResponds = alwaysResponds
	s.mayReplug = mayReplug
	chans.Signal(s.changed)
}

// WhyNoReplug returns why the rule's WhenSilent must not or cannot replug the device, or "" if it may.
func (s Spec) WhyNoReplug() string {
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
		s.writes = 0 // the device was unplugged, and may respond now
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

// noteBytes records that the device has sent bytes. The pump calls delivered before it reads the port again.
func (s *silence) noteBytes() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.delivering = true
	s.writes = 0
	s.replugErr = nil
	if s.why != "" {
		chans.Signal(s.changed)
	}
	if s.expect > 0 {
		s.wakeIfOverdueLocked()
		s.polling.noteBytes(time.Now())
	}
}

// wakeIfOverdueLocked wakes watch, which has no timer once a device that awaits a poll has exceeded expect. The
// caller holds mu.
func (s *silence) wakeIfOverdueLocked() {
	if s.polling.awaitsPoll() && time.Since(s.lastByteAt) >= s.expect {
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
	if s.expect > 0 {
		s.wakeIfOverdueLocked()
		s.polling.noteWrite(time.Now())
	}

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

// discountOutage records that the device was unreachable for the last d, so that this time does not count as
// silence.
func (s *silence) discountOutage(d time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.writes = 0
	s.why = ""
	s.lastByteAt = s.lastByteAt.Add(min(d, time.Since(s.lastByteAt)))
	chans.Signal(s.changed)
}

// disturb records a reset, or a change of baud rate or modem lines. Each of these may start a bootloader.
func (s *silence) disturb() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.disturbedAt = time.Now()
}

// noteReset records a deliberate reset, break or change of modem lines. Unlike disturb, it is not called for the
// side effects of restarting a program: setting the baud rate, and changing DTR and RTS by closing and opening the
// port.
func (s *silence) noteReset() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.resetAt = time.Now()
}

// suggestsStall reports whether the device should have sent something since the port was opened, and no bootloader
// explains its silence. It does not wait for responseTimeout, because a program may restart sooner.
func (s *silence) suggestsStall() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	mayBeInBootloader := !s.resetAt.IsZero() && time.Since(s.resetAt) < bootloaderTime
	if s.openedAt.IsZero() || s.delivering || mayBeInBootloader {
		return false
	}
	isUnanswered := s.alwaysResponds && s.writes == unansweredWrites && s.hasWritten
	isOverdue := s.expect > 0 && !s.polling.awaitsPoll() && min(time.Since(s.lastByteAt), time.Since(s.openedAt)) >= s.expect
	return isUnanswered || isOverdue
}

// noteReplug implements Device.NoteReplug.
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

// evaluate updates s.why. It returns whether s.why has changed, whether to replug the device now, and when to
// evaluate again. If next is zero, the caller only needs to wait for s.changed.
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

	// A polled device gets time to respond to the first poll after a pause.
	owesData := func() bool {
		return !s.polling.isPolled() || (!s.polling.awaitsPoll() && isDue(s.polling.askedAt.Add(min(s.expect, responseTimeout))))
	}

	if s.delivering {
		s.lastByteAt = now
	}
	switch {
	case s.openedAt.IsZero():
		return false, false, next // keep the result, so that a gateway that closes idle connections still counts as silent
	case s.expect > 0 && isDue(s.lastByteAt.Add(s.expect)) && owesData():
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

// nextReplugLocked returns the earliest time for a replug. The caller holds mu.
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

// watch calls onChange when the device becomes silent or starts sending again. It calls doReplug when the rule
// requires a replug. It runs until ctx is done.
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

// whySilent returns why the device counts as silent, or "" if it does not.
func (s *silence) whySilent() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.why
}

// notes implements Device.SilenceNotes.
func (s *silence) notes(spec *Spec) (never, current string) {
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
	ashAckSize                    = 3 // bytes, not counting escapes and the flag
)

// onlyAcknowledges reports whether p contains only Z-Wave or ASH acknowledgements. A radio does not respond to
// those.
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
