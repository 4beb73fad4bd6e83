package publish_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/registry"
)

// slowDisk blocks the Publisher's next OnDevices call, to simulate a slow disk.
type slowDisk struct {
	isSlow atomic.Bool
	done   chan struct{}
}

func (s *slowDisk) onDevices([]registry.Device) {
	if s.isSlow.Swap(false) {
		<-s.done
	}
}

// A different stick takes an unplugged stick's path before the Publisher has rescanned. It must not be opened by
// mistake, and pending data must go to the original stick.
func TestAnotherStickTakesThePath(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := &slowDisk{done: make(chan struct{})}
		f := bridgetest.NewFixture(t, publish.Config{OnDevices: disk.onDevices}, bridgetest.Zwave)
		defer f.Close()
		synctest.Wait()

		disk.isSlow.Store(true)
		app := f.As(1)
		defer app.Close()
		synctest.Wait()

		f.Unplug()
		synctest.Wait()
		other, back := bridgetest.USB(bridgetest.Zwave.Path, "2341", "0043", "BOARD", "1-2"), bridgetest.Zwave
		back.Path = "/dev/ttyACM1"
		f.Plug(other, back)
		app.Write([]byte("unlock"))
		time.Sleep(time.Second)
		if f.Port(other.Path).WasOpened() {
			t.Error("the other stick was opened")
		}

		close(disk.done)
		time.Sleep(time.Second)
		if n := f.Port(back.Path).ToDevice.Len(); n != len("unlock") {
			t.Errorf("the stick got %d bytes, want the command", n)
		}
	})
}

// A brief open is recorded in the saved names, even if it ends while the Publisher is busy and the agent then
// stops.
func TestShortOpenIsSaved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var saved []publish.Named
		disk, events := &slowDisk{done: make(chan struct{})}, make(chan func(), 1)
		f := bridgetest.NewFixture(t, publish.Config{
			OnDevices: disk.onDevices,
			OnNames:   func(names []publish.Named) { saved = names },
			Ports: publish.Ports{Watch: func(ctx context.Context, changed func()) error {
				events <- changed
				<-ctx.Done()
				return nil
			}},
		}, bridgetest.Zwave)
		changed := <-events
		synctest.Wait()

		disk.isSlow.Store(true)
		f.Plug(bridgetest.Zwave, bridgetest.USB("/dev/ttyACM1", "1cf1", "0030", "DE2477", "1-2"))
		changed()
		f.As(1).Close()
		time.AfterFunc(time.Second, func() { close(disk.done) })
		f.Close()

		if len(saved) != 2 || saved[0].Opened || !saved[1].Opened {
			t.Errorf("saved %+v, want garage-zwave opened", saved)
		}
	})
}
