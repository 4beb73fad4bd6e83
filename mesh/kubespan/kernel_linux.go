package kubespan

import (
	"sync"

	"github.com/serialspan/serialspan/mesh/internal/chans"
)

// kernel is the source of every Reader outside tests.
type kernel struct {
	rtnetlink
	wireGuard
	notifications *notifications // nil: not watching
	watching      sync.WaitGroup
}

func (k *kernel) watch(name string, changed chan<- struct{}) error {
	notifications, err := newNotifications(name)
	if err != nil {
		return err
	}
	k.notifications = notifications
	k.watching.Go(func() {
		for {
			ours, err := notifications.next()
			if err != nil {
				return // closed, or broken: the ticker goes on
			}
			if ours {
				chans.Signal(changed)
			}
		}
	})
	return nil
}

func (k *kernel) follow(index int) {
	if k.notifications != nil {
		k.notifications.index.Store(int64(index))
	}
}

func (k *kernel) close() {
	if k.notifications != nil {
		k.notifications.close()
	}
	k.watching.Wait()
	k.rtnetlink.close()
	k.wireGuard.close()
}
