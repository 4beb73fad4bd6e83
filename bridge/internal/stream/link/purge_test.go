package link_test

import (
	"bytes"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/serialspan/serialspan/bridge/internal/stream/link"
	"github.com/serialspan/serialspan/bridge/session"
)

// TestPurgeEndsOldBytes checks that a purge discards earlier bytes wherever they are buffered, and that all later
// bytes arrive.
func TestPurgeEndsOldBytes(t *testing.T) {
	for name, c := range map[string]struct {
		old   int
		isCut bool
	}{
		"in a Write of the local side": {old: 10},
		"in the queue":                 {old: window / 2},
		"in a Send that waits":         {old: 5 * window},
		"at the owner, in an outage":   {old: window / 2, isCut: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				program := newLocal(0)
				consumer, owner := newConsumer(program), newOwner(newLocal(0))
				var device sync.WaitGroup
				var ends func() (a, b error)
				if !c.isCut {
					_, ends = join(t, owner, consumer)
				}
				device.Go(func() { _, _ = owner.Send(bytes.Repeat([]byte("o"), c.old)) })
				synctest.Wait()

				sent, _ := consumer.Offsets()
				consumer.DiscardUntil(sent + 1)
				program.let(10 * window)
				if err := consumer.StartPurge(session.PurgeReceive); err != nil {
					t.Fatal(err)
				}
				if c.isCut {
					_, ends = join(t, owner, consumer)
				}
				synctest.Wait()
				device.Wait()

				_, _ = owner.Send([]byte("new"))
				synctest.Wait()
				if got, _ := program.have(); got != "new" {
					t.Errorf("after the purge the program got %d bytes, %.10q, want new", len(got), got)
				}

				for _, l := range []*link.Link{&consumer.Link, &owner.Link} {
					l.Close(session.CloseError{Code: session.CodeNormal})
					l.Wait()
				}
				_, _ = ends()
			})
		})
	}
}
