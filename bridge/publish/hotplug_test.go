package publish_test

import (
	"context"
	"errors"
	"reflect"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

// A hotplug event triggers an immediate rescan. Without events, the ports are rescanned only about every 30 s.
func TestWatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		events := make(chan func(), 1)
		f := bridgetest.NewFixture(t, publish.Config{
			Ports: publish.Ports{
				Watch: func(ctx context.Context, changed func()) error {
					changed()
					events <- changed
					<-ctx.Done()
					return nil
				},
			},
		})
		defer f.Close()
		changed := <-events
		synctest.Wait()

		f.Plug(bridgetest.Zwave)
		time.Sleep(20 * time.Second)
		if have := f.Published(); have != nil {
			t.Errorf("published %q without an event", have)
		}

		changed()
		if have := f.Published(); !reflect.DeepEqual(have, []string{"garage-zwave zwave 1-1 available"}) {
			t.Errorf("published after the event = %q, want garage-zwave available", have)
		}

		f.Plug()
		time.Sleep(31 * time.Second)
		if have := f.Published(); !reflect.DeepEqual(have, []string{"garage-zwave zwave 1-1 away"}) {
			t.Errorf("published after a missed event = %q, want garage-zwave away", have)
		}
	})
}

// A stick returns in the middle of a scan, which therefore misses it. The outdated result must not mark the device
// as away.
func TestBackDuringListing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		events, meanwhile := make(chan func(), 1), make(chan func(), 1)
		var away atomic.Bool
		f := bridgetest.NewFixture(t, publish.Config{
			OnDevices: func(all []registry.Device) {
				if len(all) > 0 && all[0].State == registry.StateAway {
					away.Store(true)
				}
			},
			Ports: publish.Ports{
				Discover: func() ([]profile.Candidate, error) {
					if len(meanwhile) > 0 {
						(<-meanwhile)()
					}
					return nil, nil
				},
				Watch: func(ctx context.Context, changed func()) error {
					changed()
					events <- changed
					<-ctx.Done()
					return nil
				},
			},
		}, bridgetest.Zwave)
		defer f.Close()
		changed := <-events
		synctest.Wait()

		f.Plug()
		meanwhile <- func() {
			f.Plug(bridgetest.Zwave)
			changed()
		}
		changed()

		if have := f.Published(); away.Load() || len(meanwhile) > 0 || !reflect.DeepEqual(have, []string{"garage-zwave zwave 1-1 available"}) {
			t.Errorf("published = %q, was away: %v, scan skipped: %v; want garage-zwave available throughout", have, away.Load(), len(meanwhile) > 0)
		}
	})
}

// If the hotplug watch fails, the Publisher polls every second, and retries the watch periodically.
func TestBrokenWatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tries := 0
		f := bridgetest.NewFixture(t, publish.Config{
			Ports: publish.Ports{
				Watch: func(context.Context, func()) error {
					tries++
					return errors.New("permission denied")
				},
			},
		})
		defer f.Close()
		synctest.Wait()

		f.Plug(bridgetest.Zwave)
		time.Sleep(1500 * time.Millisecond)
		if have := f.Published(); len(have) != 1 {
			t.Errorf("published = %q, want one device", have)
		}

		time.Sleep(5 * time.Minute)
		synctest.Wait()
		if tries < 4 || tries > 7 {
			t.Errorf("the watch was started %d times in five minutes, want 4 to 7", tries)
		}
	})
}

// A rule's path is checked when its watch reports a change. It is polled every second only while the watch is
// broken.
func TestWatchPaths(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const path = "/dev/gps"
		var there atomic.Bool
		var looks atomic.Int32
		events, broken := make(chan func(), 1), make(chan error)
		config := publish.Config{
			Ports: publish.Ports{
				Exists: func(string) bool { looks.Add(1); return there.Load() },
				Watch:  func(ctx context.Context, changed func()) error { changed(); <-ctx.Done(); return nil },
				WatchPaths: func(ctx context.Context, paths []string, changed func()) error {
					if !reflect.DeepEqual(paths, []string{path}) {
						t.Errorf("watched paths = %q, want only %s", paths, path)
					}
					changed()
					events <- changed
					select {
					case err := <-broken:
						return err
					case <-ctx.Done():
						return nil
					}
				},
			},
		}
		config.Policy.Rules = []profile.Rule{{Match: profile.Match{Path: path}, Name: "gps"}}
		f := bridgetest.NewFixture(t, config)
		defer f.Close()
		is := func(want string) {
			t.Helper()
			synctest.Wait()
			if have := strings.Join(f.Published(), ", "); have != want {
				t.Errorf("published %q, want %q", have, want)
			}
		}

		changed := <-events
		synctest.Wait()
		there.Store(true)
		looks.Store(0)
		time.Sleep(20 * time.Second)
		if is(""); looks.Load() > 0 {
			t.Errorf("the path was checked %d times without an event, want 0", looks.Load())
		}
		changed()
		is("gps serial /dev/gps available")

		there.Store(false)
		broken <- errors.New("no more watches")
		is("gps serial /dev/gps away")
		there.Store(true)
		time.Sleep(1100 * time.Millisecond)
		is("gps serial /dev/gps available")

		time.Sleep(time.Minute)
		there.Store(false)
		(<-events)()
		is("gps serial /dev/gps away")

		f.Update(profile.Policy{})
		synctest.Wait() // until the watch has ended
	})
}

// When an unplugged stick appears on another host under the same name, its sessions here end with CodeMoved, and
// it is withdrawn until it returns.
func TestMoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stick := bridgetest.USB("/dev/ttyUSB0", "10c4", "ea60", "abc123", "1-3")
		rules := []profile.Rule{{Match: profile.Match{VID: "10c4"}, Name: "lab"}}
		f := bridgetest.NewFixture(t, publish.Config{Policy: profile.Policy{Rules: rules}}, stick)
		defer f.Close()
		c := f.DialOwner(session.Open{Device: "lab", Take: session.TakeNormal})
		if _, err := f.Port(stick.Path).FromDevice.Write([]byte("last words")); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()

		there := identity.NodeID{9}
		seen := func(name, serial string, state registry.State) {
			h := stick.Hardware
			h.Port, h.Serial = "3-1", serial
			f.Publisher.UpdateOthers([]registry.Status{{Owner: there, Device: registry.Device{Name: name, State: state, Hardware: h}}})
			time.Sleep(3 * time.Second)
		}
		stays := func(what string) {
			t.Helper()
			if have := f.Published(); len(have) != 1 || len(c.Ended) > 0 {
				t.Errorf("%s: published = %q, session ended: %v; want the device and its session to remain", what, have, len(c.Ended) > 0)
			}
		}

		seen("lab", "abc123", registry.StateAvailable)
		stays("another node says that it has the stick, and it is here")
		f.Unplug()
		seen("lab", "abd123", registry.StateAvailable)
		stays("another stick")
		seen("other", "abc123", registry.StateAvailable)
		stays("another name")
		seen("lab", "abc123", registry.StateAway)
		stays("it is away there too")

		seen("lab", "abc123", registry.StateInUse)
		err := <-c.Ended
		if !errors.Is(err, session.CodeMoved) || !strings.Contains(err.Error(), there.Short()) {
			t.Errorf("the session ended with %v, want CodeMoved naming %s", err, there.Short())
		}
		if have := c.Got(); have != "last words" {
			t.Errorf("the consumer got %q, want the stick's last data", have)
		}
		if have := f.Published(); have != nil {
			t.Errorf("published after the move = %q, want nothing", have)
		}

		f.Plug(stick)
		time.Sleep(1500 * time.Millisecond)
		if have := f.Published(); len(have) != 1 {
			t.Errorf("published after the stick returned = %q, want one device", have)
		}
		c.Close()
		_ = f.OpenRaw(f.Consumer(1, 0), "lab", session.TakeNormal).Close()
	})
}
