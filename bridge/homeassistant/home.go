package homeassistant

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/serialspan/serialspan/bridge/esphome"
	"github.com/serialspan/serialspan/bridge/zwave"
)

// homeTime is how long a stick may take to answer.
const homeTime = 3 * time.Second

// A stick's answers to a frame, and how a refused frame is repeated (INS12350, 6.3).
const (
	ack, nak, can = 0x06, 0x15, 0x18

	maxTries   = 4
	pauseFirst = 100 * time.Millisecond
	pauseMore  = time.Second // for each further try
)

var errSilent = errors.New("the stick does not answer")

// askHomeID asks an unused Z-Wave stick for the ID of its network: Home Assistant needs it before any
// program has used the stick.
func (d *device) askHomeID(ctx context.Context) {
	err := d.sendOwn(ctx, zwave.AskHome(), func(*turn) bool { return d.hasHomeID })
	d.mu.Lock()
	d.isSilent = err == errSilent
	d.mu.Unlock()
	if err != nil {
		d.log.Info("stick did not report its Z-Wave network; asking again later", "err", err)
	}
}

// resetZWave makes the stick restart. The stick itself tells the program that uses it.
func (d *device) resetZWave(ctx context.Context) error {
	d.mu.Lock()
	if d.turn != nil {
		d.turn.addLocked(esphome.Request{Kind: esphome.KindData, Data: zwave.SoftReset()})
		d.changed.Broadcast()
		d.mu.Unlock()
		return nil
	}
	d.mu.Unlock()
	return d.sendOwn(ctx, zwave.SoftReset(), func(t *turn) bool { return t.answer == ack })
}

// sendOwn sends a frame to a stick that no client has. It repeats the frame if the stick refuses it.
// It waits until isDone returns true; mu is held then.
func (d *device) sendOwn(ctx context.Context, frame []byte, isDone func(*turn) bool) error {
	t := &turn{device: d, opening: true}
	u, err := t.open(ctx)
	if err != nil {
		return err
	}
	defer func() { <-d.inUse }()
	defer u.Finish(finishTime, nil)
	if err := u.Send([]byte{nak}); err != nil { // ends a frame that an earlier program has begun
		return err
	}
	isRefused := func() bool { return t.answer == nak || t.answer == can }
	for try := range maxTries {
		t.waitFor(pauseFirst+time.Duration(max(try-1, 0))*pauseMore, func() bool { return false })
		d.mu.Lock()
		t.answer = 0
		d.mu.Unlock()
		if err := u.Send(frame); err != nil {
			return err
		}
		done, refused := false, false
		t.waitFor(homeTime, func() bool {
			done, refused = isDone(t), isRefused()
			return done || refused
		})
		if done {
			return nil
		}
		// Without any answer, a reset may still have had its effect. A question does no harm.
		if !refused && (try > 0 || !bytes.Equal(frame, zwave.AskHome())) {
			break
		}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return cmp.Or(t.ended, errSilent)
}

// waitFor waits until isOver returns true or the use ends, but at most for limit. mu is held while
// isOver runs.
func (t *turn) waitFor(limit time.Duration, isOver func() bool) {
	d, late := t.device, false
	timer := time.AfterFunc(limit, func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		late = true
		d.changed.Broadcast()
	})
	defer timer.Stop()
	d.mu.Lock()
	defer d.mu.Unlock()
	for !isOver() && !late && t.ended == nil {
		d.changed.Wait()
	}
}
