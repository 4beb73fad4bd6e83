package ptyuart

import (
	"errors"
	"maps"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/internal/seccomp"
)

const (
	// signalPoll is how often a waiting call looks for a signal.
	signalPoll = 20 * time.Millisecond
	// signalDelay is how long a call that acts makes a signal wait. A driver is done at once, so
	// programs do not expect EINTR there.
	signalDelay = time.Second
	// resultLifetime is how long the result of a job waits for the repeated call.
	resultLifetime = time.Second
)

// request is a call with the memory that it passes.
type request struct {
	seccomp.Ioctl
	memory [maxArgument]byte
}

// job is what a call does.
type job struct {
	request request
	began   time.Time
	done    chan struct{}
	// These are valid after done.
	result []byte // for the call's address; nil: none
	err    error
	ended  time.Time
}

// isFresh reports whether a repeated call may take the job's result.
func (j *job) isFresh() bool {
	select {
	case <-j.done:
		return time.Since(j.ended) < resultLifetime
	default:
		return true
	}
}

// serve answers a call that is about the terminal. It does not block.
func (t *terminal) serve(c *seccomp.Call) {
	h, ok := handlers[c.Request]
	if !ok || t.ctx.Err() != nil {
		c.Continue()
		return
	}
	r := request{Ioctl: c.Ioctl}
	if h.reads > 0 {
		if err := c.Read(r.memory[:h.reads]); err != nil {
			c.Respond(errnoOf(err))
			return
		}
	}
	switch {
	case h.query != nil:
		result, err := h.query(t, &r)
		c.Respond(deliver(c, result, err))
	case h.act != nil:
		t.workers.Go(func() { t.serveJob(c, h, r) })
	default:
		changed, before := t.nextChange(), t.use.UART().Changes
		t.workers.Go(func() { t.awaitInputs(c, before, changed) })
	}
}

// serveJob answers a call with the result of its job.
func (t *terminal) serveJob(c *seccomp.Call, h handler, r request) {
	j, isRepeated := t.jobOf(c.Thread, h, r)
	if !await(c, j) {
		return
	}
	if isRepeated && r.isDrain() { // the program may have written since the first call
		t.forget(c.Thread, j)
		j, _ = t.jobOf(c.Thread, h, r)
		if !await(c, j) {
			return
		}
	}
	// mu keeps the thread's next call from finding the job.
	t.mu.Lock()
	defer t.mu.Unlock()
	if c.Respond(deliver(c, j.result, j.err)) && t.jobs[c.Thread] == j {
		delete(t.jobs, c.Thread)
	}
}

// jobOf returns the job of the same call that a signal has interrupted, or else starts one.
func (t *terminal) jobOf(thread int, h handler, r request) (j *job, isRepeated bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.jobs, func(_ int, j *job) bool { return !j.isFresh() })
	earlier := t.jobs[thread]
	if earlier != nil && earlier.request == r {
		return earlier, true
	}
	j = &job{request: r, began: time.Now(), done: make(chan struct{})}
	t.jobs[thread] = j
	t.workers.Go(func() {
		defer close(j.done)
		if earlier != nil && !earlier.request.isDrain() && !r.isFlush() {
			<-earlier.done // the calls of a thread act in order
		}
		j.result, j.err = h.act(t, &r)
		j.ended = time.Now()
	})
	return j, false
}

func (t *terminal) forget(thread int, j *job) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.jobs[thread] == j {
		delete(t.jobs, thread)
	}
}

// await waits for the end of a job. It returns false if the call has ended before.
func await(c *seccomp.Call, j *job) bool {
	poll := time.NewTicker(signalPoll)
	defer poll.Stop()
	for {
		select {
		case <-j.done:
			return true
		case <-poll.C:
			if (j.request.isDrain() || time.Since(j.began) > signalDelay) && c.Yield() {
				return false
			}
		}
	}
}

// deliver gives a result to the program, and returns the error of its call.
func deliver(c *seccomp.Call, result []byte, err error) unix.Errno {
	if err == nil && result != nil {
		err = c.Write(result)
	}
	return errnoOf(err)
}

func errnoOf(err error) unix.Errno {
	if err == nil {
		return 0
	}
	if errno, ok := errors.AsType[unix.Errno](err); ok {
		return errno
	}
	return unix.EIO
}
