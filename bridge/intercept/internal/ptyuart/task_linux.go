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
	// signalDelay is how long a task may run before a signal can interrupt its ioctl. A drain can be
	// interrupted without this delay. A real driver completes the other ioctls immediately, so programs
	// do not expect EINTR from them.
	signalDelay = time.Second
	// resultLifetime is how long the result of a task is kept for a program that repeats the interrupted call.
	resultLifetime = time.Second
)

// request is an ioctl, together with a copy of the memory that its argument points to.
type request struct {
	seccomp.Ioctl
	memory [maxArgument]byte
}

// task is the background execution of an ioctl. It continues if a signal interrupts the call.
type task struct {
	request request
	began   time.Time
	done    chan struct{}
	// The fields below are valid once done is closed.
	result []byte // the bytes to write to the argument's address, or nil
	err    error
	ended  time.Time
}

// isFresh reports whether a repeated call may still use the task's result.
func (work *task) isFresh() bool {
	select {
	case <-work.done:
		return time.Since(work.ended) < resultLifetime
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
		t.workers.Go(func() { t.serveTask(c, h, r) })
	default:
		changed, before := t.nextChange(), t.use.Lines.Status().Changes
		t.workers.Go(func() { t.awaitInputs(c, before, changed) })
	}
}

// serveTask runs an ioctl as a task, and responds with the task's result.
func (t *terminal) serveTask(c *seccomp.Call, h handler, r request) {
	work, isRepeated := t.taskOf(c.Thread, h, r)
	if !await(c, work) {
		return
	}
	if isRepeated && r.isDrain() { // the program may have written since the first call
		t.forget(c.Thread, work)
		work, _ = t.taskOf(c.Thread, h, r)
		if !await(c, work) {
			return
		}
	}
	// Hold mu while responding, so that the thread's next call cannot find the finished task.
	t.mu.Lock()
	defer t.mu.Unlock()
	if c.Respond(deliver(c, work.result, work.err)) && t.tasks[c.Thread] == work {
		delete(t.tasks, c.Thread)
	}
}

// taskOf returns the thread's existing task if the thread is repeating a call that a signal interrupted.
// Otherwise it starts a new task.
func (t *terminal) taskOf(thread int, h handler, r request) (work *task, isRepeated bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.tasks, func(_ int, work *task) bool { return !work.isFresh() })
	earlier := t.tasks[thread]
	if earlier != nil && earlier.request == r {
		return earlier, true
	}
	work = &task{request: r, began: time.Now(), done: make(chan struct{})}
	t.tasks[thread] = work
	t.workers.Go(func() {
		defer close(work.done)
		if earlier != nil && !earlier.request.isDrain() && !r.isFlush() {
			<-earlier.done // the calls of one thread must take effect in order
		}
		work.result, work.err = h.act(t, &r)
		if work.err != nil {
			t.beforeFailure(work.err)
		}
		work.ended = time.Now()
	})
	return work, false
}

func (t *terminal) forget(thread int, work *task) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.tasks[thread] == work {
		delete(t.tasks, thread)
	}
}

// await waits for a task to finish. It returns false if the call ends first, for example because of a signal.
func await(c *seccomp.Call, work *task) bool {
	poll := time.NewTicker(signalPoll)
	defer poll.Stop()
	for {
		select {
		case <-work.done:
			return true
		case <-poll.C:
			if (work.request.isDrain() || time.Since(work.began) > signalDelay) && c.Yield() {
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
