package cluster

import (
	"fmt"
	"reflect"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

var lanHost, remoteHost, otherHost = identity.NodeID{1}, identity.NodeID{2}, identity.NodeID{3}

// filterFixture drives a useFilter with one device, and records the changes that it publishes.
type filterFixture struct {
	t         *testing.T
	filter    useFilter
	began     time.Time
	device    registry.Device
	sessions  []Session
	opens     byte
	published registry.Device
	changes   []string
	isHubAway atomic.Bool // remoteHost is a hub that is away
}

func newFilterFixture(t *testing.T, hasHub bool) *filterFixture {
	s := &filterFixture{t: t, began: time.Now(), device: registry.Device{Name: "meter"}}
	s.published = s.device
	s.filter.hasHub = func() bool { return hasHub }
	s.filter.roundTrip = func(id identity.NodeID) time.Duration {
		return map[identity.NodeID]time.Duration{remoteHost: lanRoundTrip}[id]
	}
	s.filter.isHubAway = func(id identity.NodeID) bool { return id == remoteHost && s.isHubAway.Load() }
	s.filter.publish = s.record
	s.change(func(*registry.Device) {})
	return s
}

func (s *filterFixture) record(published, unpublished []registry.Device) {
	if own := slices.Concat(unpublished, published)[0]; !reflect.DeepEqual(own, s.filter.latest[0]) {
		s.t.Errorf("the owner sees %+v, want %+v", own, s.filter.latest[0])
	}
	if d := published[0]; !reflect.DeepEqual(d, s.published) {
		s.published = d
		s.changes = append(s.changes, fmt.Sprintf("%v %v%s%s", time.Since(s.began), d.State, d.Detail, d.Silent))
	}
}

func (s *filterFixture) change(edit func(*registry.Device)) {
	edit(&s.device)
	s.filter.set([]registry.Device{s.device}, map[string][]Session{"meter": slices.Clone(s.sessions)})
}

func (s *filterFixture) add(consumer identity.NodeID) {
	s.opens++
	s.sessions = append(s.sessions, Session{ID: session.ID{s.opens}, Consumer: consumer, Began: time.Now()})
}

// open replaces all sessions with a writer that sets its own line settings.
func (s *filterFixture) open(consumer identity.NodeID) {
	s.sessions = nil
	s.add(consumer)
	s.change(func(d *registry.Device) {
		*d = registry.Device{Name: "meter", State: registry.StateInUse, User: consumer, Line: "300e71"}
	})
}

func (s *filterFixture) read(consumer identity.NodeID) {
	s.add(consumer)
	s.change(func(d *registry.Device) { d.Detail = fmt.Sprint(", sessions: ", len(s.sessions)) })
}

func (s *filterFixture) closeAll() {
	s.sessions = nil
	s.change(func(d *registry.Device) { *d = registry.Device{Name: "meter"} })
}

// use keeps a session open for length seconds, and returns one minute after opening it.
func (s *filterFixture) use(consumer identity.NodeID, length int) {
	s.open(consumer)
	sleep(length)
	s.closeAll()
	sleep(60 - length)
}

func sleep(seconds int) {
	time.Sleep(time.Duration(seconds) * time.Second)
	synctest.Wait()
}

func TestUseFilterWithoutAHub(t *testing.T) {
	for name, test := range map[string]struct {
		play func(s *filterFixture)
		want []string
	}{
		"a long remote session":  {func(s *filterFixture) { s.use(remoteHost, 3) }, []string{"2s in-use", "3s available"}},
		"a short remote session": {func(s *filterFixture) { s.use(remoteHost, 1) }, nil},
		"polls from the LAN": {
			func(s *filterFixture) { s.use(lanHost, 1); s.use(lanHost, 1) },
			[]string{"0s in-use", "1s available", "1m0s in-use", "1m1s available"},
		},
		"unplugged": {func(s *filterFixture) {
			s.open(remoteHost)
			sleep(1)
			s.change(func(d *registry.Device) { *d = registry.Device{Name: "meter", State: registry.StateAway} })
		}, []string{"1s away"}},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newFilterFixture(t, false)
			test.play(s)
			sleep(60)
			if !slices.Equal(s.changes, test.want) {
				t.Errorf("%s: published %q, want %q", name, s.changes, test.want)
			}
		})
	}
}

// Each case is preceded by one poll from remoteHost. The expected times are relative to one minute after the start
// of that poll.
func TestUseFilterHidesPolls(t *testing.T) {
	duringPoll := func(event func(s *filterFixture)) func(s *filterFixture) {
		return func(s *filterFixture) { s.open(remoteHost); sleep(3); event(s) }
	}
	becomes := func(state registry.State) func(s *filterFixture) {
		return duringPoll(func(s *filterFixture) {
			s.change(func(d *registry.Device) { *d = registry.Device{Name: "meter", State: state} })
		})
	}

	for name, test := range map[string]struct {
		play func(s *filterFixture)
		want []string
	}{
		"further polls": {func(s *filterFixture) { s.use(remoteHost, 3); s.use(remoteHost, 9) }, nil},
		"a reader":      {func(s *filterFixture) { s.read(remoteHost); sleep(3); s.closeAll() }, nil},
		"a long session, and the poll after it": {
			func(s *filterFixture) { s.use(remoteHost, 11); s.use(remoteHost, 3); s.use(remoteHost, 3) },
			[]string{"10s in-use", "11s available", "1m2s in-use", "1m3s available"},
		},
		"a different host, and then both in turns": {
			func(s *filterFixture) { s.use(otherHost, 3); s.use(remoteHost, 3); s.use(otherHost, 3) },
			[]string{"0s in-use", "3s available"},
		},
		"19 minutes later": {func(s *filterFixture) { sleep(19 * 60); s.use(remoteHost, 3) }, nil},
		"20 minutes later": {func(s *filterFixture) { sleep(20 * 60); s.use(remoteHost, 3) }, []string{"20m2s in-use", "20m3s available"}},
		"beside a permanent reader": {func(s *filterFixture) {
			s.read(otherHost)
			s.read(remoteHost)
			sleep(3)
			s.sessions = s.sessions[:1]
			s.change(func(d *registry.Device) { d.Detail = ", sessions: 1" })
		}, []string{"0s available, sessions: 1"}},
		"a new reader during a poll": {duringPoll(func(s *filterFixture) { s.read(otherHost) }), []string{"3s in-use, sessions: 2"}},
		"taken":                      {duringPoll(func(s *filterFixture) { s.open(otherHost) }), []string{"3s in-use"}},
		"a consumer is refused":      {duringPoll(func(s *filterFixture) { s.filter.revealPolls() }), []string{"3s in-use"}},
		"unplugged":                  {becomes(registry.StateAway), []string{"3s away"}},
		"faulty":                     {becomes(registry.StateFault), []string{"3s fault"}},
		"held by a local program":    {becomes(registry.StateInUse), []string{"3s in-use"}},
		"silent": {duringPoll(func(s *filterFixture) {
			s.change(func(d *registry.Device) { d.Silent = ", silent" })
		}), []string{"3s in-use, silent"}},
		"the agent stops": {duringPoll(func(s *filterFixture) { s.filter.close() }), nil},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newFilterFixture(t, true)
			s.use(remoteHost, 3)
			s.began = time.Now()
			s.changes = nil

			test.play(s)
			sleep(60)
			if !slices.Equal(s.changes, test.want) {
				t.Errorf("%s: published %q, want %q", name, s.changes, test.want)
			}
		})
	}
}

// In each case, remoteHost is a hub that has had the device open for a minute. The expected times count from then.
func TestUseFilterWaitsForAHub(t *testing.T) {
	stop := func(s *filterFixture) { s.isHubAway.Store(true); s.closeAll(); sleep(22) }
	restart := func(s *filterFixture) { stop(s); s.isHubAway.Store(false); sleep(5) }

	for name, test := range map[string]struct {
		isReader bool
		play     func(s *filterFixture)
		want     []string
	}{
		"it returns and opens the device":  {play: func(s *filterFixture) { restart(s); s.open(remoteHost) }},
		"it returns and reads the device":  {isReader: true, play: func(s *filterFixture) { restart(s); s.read(remoteHost) }},
		"it returns without a program":     {play: restart, want: []string{"50s available"}},
		"it does not return":               {play: stop, want: []string{"10m0s available"}},
		"it closes the device and runs on": {play: (*filterFixture).closeAll, want: []string{"0s available"}},
		"it closes the device after a restart": {
			play: func(s *filterFixture) { restart(s); s.open(remoteHost); sleep(1); s.closeAll() },
			want: []string{"28s available"},
		},
		"another host opens the device": {play: func(s *filterFixture) { stop(s); s.open(otherHost) }, want: []string{"22s in-use"}},
		"another host reads the device": {play: func(s *filterFixture) { stop(s); s.read(otherHost) }, want: []string{"22s available, sessions: 1"}},
		"unplugged": {
			play: func(s *filterFixture) { stop(s); s.change(func(d *registry.Device) { d.State = registry.StateAway }) },
			want: []string{"22s away"},
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newFilterFixture(t, true)
			if test.isReader {
				s.read(remoteHost)
			} else {
				s.open(remoteHost)
			}
			sleep(60)
			s.began = time.Now()
			s.changes = nil

			test.play(s)
			sleep(15 * 60)
			if !slices.Equal(s.changes, test.want) {
				t.Errorf("%s: published %q, want %q", name, s.changes, test.want)
			}
		})
	}
}
