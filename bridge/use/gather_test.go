package use_test

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/internal/stream/link"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/identity"
)

// pieces is a Sink that records the size and time of each write.
type pieces struct {
	mu    sync.Mutex
	began time.Time
	all   []string
}

func (s *pieces) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.all = append(s.all, fmt.Sprint(len(p), " at ", time.Since(s.began)))
	return len(p), nil
}

func (s *pieces) TryWrite(p []byte) (int, error)         { return s.Write(p) }
func (s *pieces) SetWriteDeadline(time.Time) error       { return nil }
func (s *pieces) Apply(context.Context, session.Control) {}
func (s *pieces) Purge(uint64)                           {}

func startUse(f *bridgetest.Fixture, to link.Sink, memory *use.Memory, o use.Options) *use.Use {
	synctest.Wait()
	config := f.Uses(1, time.Minute)
	o.Device = "garage-zwave"
	u := use.New(&config, slog.New(slog.DiscardHandler), to, memory, o)
	u.Start(f.Ctx, &f.Running, func(error) {})
	synctest.Wait()
	return u
}

func TestGather(t *testing.T) {
	for name, c := range map[string]struct {
		writes, size int
		then         func(*use.Use)
		want         []string
	}{
		"after the silence": {10, 2, nil, []string{"20 at 32ms"}},
		"after 100 ms":      {40, 1, nil, []string{"34 at 100ms", "6 at 122ms"}},
		"after 4 KiB":       {3, 3000, nil, []string{"4096 at 3ms", "4096 at 6ms", "808 at 11ms"}},
		"not after a flush": {2, 5, func(u *use.Use) { u.Purge(session.PurgeReceive) }, nil},
		"at the end":        {2, 5, func(u *use.Use) { u.Cancel(use.ErrShutdown) }, []string{"10 at 6ms"}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := bridgetest.NewFixture(t, publish.Config{}, bridgetest.Zwave)
				defer f.Close()
				to := &pieces{began: time.Now()}
				u := startUse(f, to, use.NewMemory(session.TakeNormal), use.Options{Gather: 5 * time.Millisecond})

				for range c.writes {
					_, _ = f.Port(bridgetest.Zwave.Path).FromDevice.Write(make([]byte, c.size))
					time.Sleep(3 * time.Millisecond)
				}
				if c.then != nil {
					c.then(u)
				}

				time.Sleep(time.Second)
				synctest.Wait()
				if !slices.Equal(to.all, c.want) {
					t.Errorf("writes = %q, want %q", to.all, c.want)
				}
			})
		})
	}
}

// stalled is a Sink that blocks until resume is closed.
type stalled struct {
	pieces
	resume chan struct{}
}

func (s *stalled) TryWrite([]byte) (int, error) { return 0, nil }

func (s *stalled) Write(p []byte) (int, error) {
	<-s.resume
	return len(p), nil
}

// TestGatherFlushOfStalledApplication checks that Purge returns while the program is not reading. An RFC 2217
// client may suspend the flow, purge, and only then resume.
func TestGatherFlushOfStalledApplication(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := bridgetest.NewFixture(t, publish.Config{}, bridgetest.Zwave)
		defer f.Close()
		to := &stalled{resume: make(chan struct{})}
		defer close(to.resume)
		u := startUse(f, to, use.NewMemory(session.TakeNormal), use.Options{Gather: 5 * time.Millisecond})
		_, _ = f.Port(bridgetest.Zwave.Path).FromDevice.Write(make([]byte, 10_000))
		synctest.Wait()
		u.Purge(session.PurgeReceive) // must not block
	})
}

// TestListenerYields checks that a Use that is only waiting for a response gives the device to another consumer
// under the kick, refuse and wait policies, without counting as kicked.
func TestListenerYields(t *testing.T) {
	for _, busy := range []profile.Busy{profile.BusyKick, profile.BusyRefuse, profile.BusyWait} {
		synctest.Test(t, func(t *testing.T) {
			rule := profile.Rule{Match: profile.Match{Path: bridgetest.Zwave.Path}, Busy: busy}
			f := bridgetest.NewFixture(t, publish.Config{Policy: profile.Policy{Rules: []profile.Rule{rule}}}, bridgetest.Zwave)
			defer f.Close()
			memory := use.NewMemory(session.TakeNormal)
			u := startUse(f, &pieces{}, memory, use.Options{})
			other := func() error {
				synctest.Wait()
				_, err := f.TryOwner(identity.NodeID{2}, session.Open{Device: "garage-zwave", Take: session.TakePolite})
				return err
			}

			u.SetHalfClosed(true)
			u.SetHalfClosed(false)
			if other() == nil {
				t.Errorf("%s: a use that sends again has lost the device", busy)
			}

			time.Sleep(time.Minute) // let the other consumer's place in the queue expire
			u.SetHalfClosed(true)
			if err := other(); err != nil {
				t.Fatalf("%s: open while the use is only listening: %v", busy, err)
			}
			if u.Wait(); memory.Right.IsKicked() {
				t.Errorf("%s: IsKicked = true, want false", busy)
			}
		})
	}
}
