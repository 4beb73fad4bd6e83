package ptyuart

import (
	"errors"
	"maps"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/internal/kernel/seccomp"
)

const (
	// signalPoll is the interval at which a blocked ioctl checks for a pending signal.
	signalPoll = 20 * time.Millisecond
	// signalDelay is how long a job may run before a signal can interrupt its ioctl. A drain can be
	// interrupted without this delay. A real driver completes the other ioctls immediately, so programs
	// do not expect EINTR from them.
	signalDelay = time.Second
	// resultLifetime is how long the result of a job is kept for a program that repeats the interrupted call.
	resultLifetime = time.Second
)

// request is an ioctl, together with a copy of the memory that its argument points to.
type request struct {
	seccomp.Ioctl
	memory [maxArgument]byte
}

// job is the background execution of an ioctl. It continues if a signal interrupts the call.
type job struct {
	request request
	began   time.Time
	done    chan struct{}
	// The fields below are valid once done is closed.
	result []byte // the bytes to write to the argument's address, or nil
	err    error
	ended  time.Time
}

// isFresh reports whether a repeated call may still use the job's result.
func (j *job) isFresh() bool {
	select {
	case <-j.done:
		return time.Since(j.ended) < resultLifetime
	default:
		return true
	}
}

// serve handles an ioctl on the terminal. It does not block.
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
		changed, before := t.nextChange(), t.use.Lines.Status().Changes
		t.workers.Go(func() { t.awaitInputs(c, before, changed) })
	}
}

// serveJob runs an ioctl as a job, and responds with the job's result.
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
	// Hold mu while responding, so that the thread's next call cannot find the finished job.
	t.mu.Lock()
	defer t.mu.Unlock()
	if c.Respond(deliver(c, j.result, j.err)) && t.jobs[c.Thread] == j {
		delete(t.jobs, c.Thread)
	}
}

// jobOf returns the thread's existing job if the thread is repeating a call that a signal interrupted.
// Otherwise it starts a new job.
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
			<-earlier.done // the calls of one thread must take effect in order
		}
		j.result, j.err = h.act(t, &r)
		if j.err != nil {
			t.beforeFailure(j.err)
		}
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

// await waits for a job to finish. It returns false if the call ends first, for example because of a signal.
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

// deliver copies a result into the program's memory, and returns the errno with which the ioctl should
// complete.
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
