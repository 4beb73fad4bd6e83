package use

import (
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/link"
	"github.com/serialspan/serialspan/bridge/internal/modbus/consumer"
)

// inputInspector is a Sink that can tell whether its program has read everything. See consumer.Terminal.
type inputInspector interface {
	Unread() (n int, isBusy, isVisible bool)
}

// lagWatch reports that a Modbus program on a plain device has fallen behind its responses. It feeds a consumer.Lag,
// and passes its verdict to the use's ModbusRecord. It is safe for concurrent use.
type lagWatch struct {
	use    *Use
	stalls stallWatch
	// counted is the number of bytes that lag has seen, but that the program had no room for. The link offers them
	// again. It never calls deliver concurrently.
	counted int

	mu         sync.Mutex
	lag        consumer.Lag
	link       *link.Link  // the link of the latest request
	offset     uint64      // where that request begins in the link
	timer      *time.Timer // calls settle; created when first needed
	isReported bool
	isStopped  bool
	// wasInputHidden is true if settle last failed to see the program's input, as on a PTY in exclusive mode.
	wasInputHidden bool
}

// noteRequest must be called before a request that expects a response is passed to the link.
func (w *lagWatch) noteRequest() {
	l := w.use.Link()
	sent, acknowledged := l.Offsets()
	w.stalls.watch(w.use, w.noteOutage)

	w.mu.Lock()
	defer w.mu.Unlock()
	isPreviousInTransit := l == w.link && acknowledged <= w.offset
	w.link, w.offset = l, sent
	w.lag.NoteRequest(time.Now(), isPreviousInTransit)
	w.reportLocked()
}

func (w *lagWatch) noteOutage() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.lag.NoteOutage()
}

// deliver passes p to the program with write. It counts the responses first, because the program can send its next
// request before write returns. It reports nothing yet, because the program may be about to read or flush its input.
func (w *lagWatch) deliver(p []byte, write func([]byte) (int, error)) (int, error) {
	w.mu.Lock()
	isResponse := w.lag.NoteReceived(time.Now(), p[min(w.counted, len(p)):])
	if isResponse && (w.lag.IsBehind() || w.isReported) {
		w.settleAfterLocked(consumer.Reaction)
	}
	w.mu.Unlock()

	n, err := write(p)
	w.counted = max(w.counted, len(p)) - n
	return n, err
}

func (w *lagWatch) settleAfterLocked(d time.Duration) {
	switch {
	case w.isStopped:
	case w.timer == nil:
		w.timer = time.AfterFunc(d, w.settle)
	default:
		w.timer.Reset(d)
	}
}

// settle reports the verdict once the program has had time to react to a response. A program that has read the
// response without sending another request is in step.
func (w *lagWatch) settle() {
	began := time.Now()
	isEmpty, isHidden := false, false
	if input, ok := w.use.programSink.(inputInspector); ok {
		n, isBusy, isVisible := input.Unread()
		isEmpty = isVisible && !isBusy && n == 0
		isHidden = !isVisible
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	w.wasInputHidden = isHidden
	if isEmpty && w.lag.IsIdleSince(began.Add(-consumer.Reaction)) {
		w.lag.NoteEmptyInput()
	}
	w.reportLocked()
	if w.isReported { // the agent forgets a Go program's problem unless it is repeated
		w.settleAfterLocked(problemRepeat)
	}
}

// noteFlush records that the program has flushed its input.
func (w *lagWatch) noteFlush() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.lag.NoteEmptyInput()
	w.reportLocked()
}

// reset forgets everything, because the program has closed its port or the device has become a Modbus bus.
func (w *lagWatch) reset() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.lag = consumer.Lag{}
	w.reportLocked()
}

// stop ends the problem and the timer.
func (w *lagWatch) stop() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.isStopped = true
	if w.timer != nil {
		w.timer.Stop()
	}
	w.reportLocked()
}

func (w *lagWatch) reportLocked() {
	isBehind := w.lag.IsBehind() && !w.isStopped
	if isBehind || w.isReported {
		_, canInspect := w.use.programSink.(inputInspector)
		consumer.SetOutOfStep(w.use.requests.Record, isBehind, !canInspect || w.wasInputHidden)
		w.use.problems.check()
	}
	w.isReported = isBehind
}
