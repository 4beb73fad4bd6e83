package ptyuart

import (
	"context"
	"errors"
	"time"

	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
)

// finish delivers the bytes that programs have written, and ends the Use. It drops undelivered bytes
// when ctx is done, or when use.Use.Finish gives up. Bytes that do not fit into the session yet keep
// waiting, as long as the device accepts some bytes within each hold time.
func (t *terminal) finish(ctx context.Context) {
	t.workers.Go(func() { t.giveUpAfter(ctx) })
	caughtUp := make(chan struct{})
	t.workers.Go(func() {
		defer close(caughtUp)
		t.inOrder(func() {
			if t.openFiles > 0 { // a process that has exited may not have closed its files yet
				t.openFiles = 0
				t.closed()
			}
		})
	})
	if t.awaitProgress(caughtUp) {
		t.use.Finish(t.use.HoldTime(), nil)
	}
	t.use.Cancel(use.ErrLocalClosed)
	t.use.Wait()
}

// finalControlTimeout is how long the controls of the last close may take, after the remaining bytes
// have been dropped.
const finalControlTimeout = 2 * time.Second

// giveUpAfter drops the pending output when ctx is done, so that the last close can still switch DTR and
// RTS off.
func (t *terminal) giveUpAfter(ctx context.Context) {
	select {
	case <-t.ctx.Done():
		return
	case <-ctx.Done():
	}
	defer time.AfterFunc(finalControlTimeout, func() { t.use.Cancel(use.ErrLocalClosed) }).Stop()
	if sent, acknowledged := t.use.Link().Offsets(); sent != acknowledged {
		t.note(errors.New("bytes that the device had not accepted yet were dropped"))
		t.purge(session.PurgeTransmit)
	}
	<-t.ctx.Done()
}

// awaitProgress waits until done is closed. It gives up and returns false if the owner acknowledges
// nothing for the hold time.
func (t *terminal) awaitProgress(done <-chan struct{}) bool {
	for {
		_, before := t.use.Link().Offsets()
		select {
		case <-done:
			return true
		case <-time.After(t.use.HoldTime()):
		}
		if _, now := t.use.Link().Offsets(); now == before {
			return false
		}
	}
}
