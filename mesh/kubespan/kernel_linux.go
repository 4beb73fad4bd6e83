package kubespan

import (
	"sync"

	"github.com/serialspan/serialspan/mesh/internal/chans"
)

// kernel implements source with the real kernel. Only tests use another implementation.
type kernel struct {
	rtnetlink
	wireGuard
	notifications *notifications // nil until watch has succeeded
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
				return // the socket is closed or broken; Run still polls on its ticker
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
