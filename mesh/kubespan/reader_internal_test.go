package kubespan

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"os"
	"reflect"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
)

// fake is a source whose results the test controls.
type fake struct {
	mu      sync.Mutex
	found   bool
	l       link
	addrs   []netip.Prefix
	samples []sample
	err     error // returned by peers
	linkErr error
	changed chan<- struct{}
	looks   int
}

func newFake() *fake {
	return &fake{found: true, l: link{index: 9, name: "kubespan", kind: "wireguard", mtu: 1420},
		addrs: []netip.Prefix{netip.MustParsePrefix("fd7f:175a:b97c:5602::1/64")}}
}

// set modifies the fake without notifying the reader.
func (f *fake) set(change func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	change()
}

// edit modifies the fake, and notifies the reader.
func (f *fake) edit(change func()) {
	f.set(change)
	select {
	case f.changed <- struct{}{}:
	default:
	}
}

func (f *fake) link(string) (link, bool, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.looks++
	return f.l, f.found, f.linkErr
}

func (f *fake) addresses(int) ([]netip.Prefix, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.addrs, nil
}

func (f *fake) peers(string) ([]sample, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return append([]sample(nil), f.samples...), f.err
}

func (f *fake) watch(_ string, changed chan<- struct{}) error { f.changed = changed; return nil }
func (f *fake) rule() (bool, error)                           { return true, nil }
func (f *fake) route(netip.Addr, uint32) (int, error)         { return f.l.index, nil }
func (f *fake) tunnel(netip.Addr) (string, error)             { return "", nil }
func (f *fake) follow(int)                                    {}
func (f *fake) close()                                        {}

// run calls test with a Reader that runs on the fake, in virtual time.
func run(t *testing.T, f *fake, test func(*Reader)) {
	synctest.Test(t, func(t *testing.T) {
		r := New(Config{})
		r.source = f
		ctx, stop := context.WithCancel(t.Context())
		done := make(chan error)
		go func() { done <- r.Run(ctx) }()
		synctest.Wait()
		test(r)
		stop()
		if err := <-done; err != nil {
			t.Errorf("Run: %v", err)
		}
	})
}

func changed(r *Reader) bool {
	select {
	case <-r.Changes():
		return true
	default:
		return false
	}
}

func TestEveryFieldHasADefault(t *testing.T) {
	v := reflect.ValueOf(Config{}.withDefaults())
	for i := range v.NumField() {
		if v.Field(i).IsZero() {
			t.Errorf("Config.%s has no default", v.Type().Field(i).Name)
		}
	}
}

func TestLivenessIsJudgedFromChanges(t *testing.T) {
	// The last handshake is far in the future, in 1970, or missing. Its absolute time must not matter, only
	// whether it changes.
	for name, handshake := range map[string]int64{"future": 1 << 62, "past": 1, "never": 0} {
		t.Run(name, func(t *testing.T) {
			f := newFake()
			f.samples = []sample{{key: identity.WireGuardKey{1}, handshake: handshake, rx: 100}}
			run(t, f, func(r *Reader) {
				alive := func(want Liveness, when string) {
					t.Helper()
					synctest.Wait()
					if got := r.State().Peers[0].Alive; got != want {
						t.Errorf("%s: liveness = %v, want %v", when, got, want)
					}
				}

				alive(Unknown, "at first sight")
				time.Sleep(silentAfter - 10*time.Second)
				alive(Unknown, "before 275 s")
				time.Sleep(15 * time.Second)
				alive(Silent, "after 275 s without a change")

				f.set(func() { f.samples[0].rx++ })
				time.Sleep(defaultInterval)
				alive(Alive, "received a byte")
				time.Sleep(silentAfter - 10*time.Second)
				alive(Alive, "275 s less 10 s later")
				time.Sleep(15 * time.Second)
				alive(Silent, "275 s later")

				f.set(func() { f.samples[0].handshake = handshake - 1e9 }) // the clock went backwards
				time.Sleep(defaultInterval)
				alive(Alive, "another handshake")

				f.set(func() { f.samples[0].rx, f.samples[0].handshake = 0, 0 })
				time.Sleep(defaultInterval)
				alive(Unknown, "set up again")
			})
		})
	}
}

func TestChangesIgnoresCounters(t *testing.T) {
	f := newFake()
	f.samples = []sample{{key: identity.WireGuardKey{1}, rx: 1}}
	run(t, f, func(r *Reader) {
		if !changed(r) {
			t.Fatal("no change was reported after the first read")
		}

		f.set(func() { f.samples[0].rx = 2 })
		time.Sleep(defaultInterval + time.Second)
		if !changed(r) {
			t.Error("alive: no change was reported")
		}

		f.set(func() { f.samples[0].rx, f.samples[0].tx = 3, 4 })
		time.Sleep(defaultInterval)
		synctest.Wait()
		if changed(r) {
			t.Error("a change was reported for counters only")
		}
		if p := r.State().Peers[0]; p.RxBytes != 3 || p.TxBytes != 4 {
			t.Errorf("peer = %+v, want RxBytes 3 and TxBytes 4", p)
		}

		for _, row := range []struct {
			name   string
			change func()
		}{
			{"endpoint", func() { f.samples[0].endpoint = netip.MustParseAddrPort("192.0.2.1:51820") }},
			{"MTU", func() { f.l.mtu = 1280 }},
			{"peer gone", func() { f.samples = nil }},
		} {
			f.edit(row.change)
			time.Sleep(settle + time.Millisecond)
			if !changed(r) {
				t.Errorf("%s: no change was reported", row.name)
			}
		}
	})
}

func TestAppearsChangesAndVanishes(t *testing.T) {
	f := newFake()
	f.found = false
	f.samples = []sample{{key: identity.WireGuardKey{1}, rx: 5, allowed: []netip.Prefix{
		netip.MustParsePrefix("2001:db8::7/128"), netip.MustParsePrefix("192.0.2.7/32"),
		netip.MustParsePrefix("fd7f:175a:b97c:5602::7/128")}}}

	run(t, f, func(r *Reader) {
		if s := r.State(); s.Present || s.Why != "no link named kubespan" || s.Link != 0 {
			t.Fatalf("initial state = %+v, want no link", s)
		}

		soon := func(change func()) State {
			f.edit(change)
			time.Sleep(settle + time.Millisecond)
			return r.State()
		}
		s := soon(func() { f.found = true })
		if !s.Present || s.Why != "" {
			t.Fatalf("after the link appeared, Present = %v, Why = %q; want true and no reason", s.Present, s.Why)
		}
		if !s.Privileged || !s.Rule {
			t.Fatalf("Privileged = %v, Rule = %v; want both true", s.Privileged, s.Rule)
		}
		if s.Address.String() != "fd7f:175a:b97c:5602::1" || s.Link != 9 || s.MTU != 1420 {
			t.Fatalf("got address %v, link %d, MTU %d; want fd7f:175a:b97c:5602::1, 9, 1420", s.Address, s.Link, s.MTU)
		}
		p := s.Peers[0]
		if p.Address.String() != "fd7f:175a:b97c:5602::7" || len(p.NodeAddresses) != 2 || p.NodeAddresses[0].String() != "192.0.2.7/32" {
			t.Errorf("peer = %+v, want address fd7f:175a:b97c:5602::7 and two node addresses, 192.0.2.7/32 first", p)
		}

		if s = soon(func() { f.addrs = []netip.Prefix{netip.MustParsePrefix("fd7f:175a:b97c:5602::2/64")} }); s.Address.String() != "fd7f:175a:b97c:5602::2" {
			t.Errorf("after the change, the address is %v, want fd7f:175a:b97c:5602::2", s.Address)
		}

		s = soon(func() { f.err = syscall.EPERM })
		if !s.Present || s.Privileged || s.Peers != nil {
			t.Errorf("after EPERM, state = %+v; want present, unprivileged and without peers", s)
		}
		if !strings.Contains(s.Why, "NET_ADMIN") {
			t.Errorf("after EPERM, Why = %q, want it to mention NET_ADMIN", s.Why)
		}
		if s = soon(func() { f.err = errResponse }); !s.Present || s.Privileged || !strings.Contains(s.Why, errResponse.Error()) {
			t.Errorf("after a malformed response, state = %+v; want present, unprivileged and with the error in Why", s)
		}

		s = soon(func() { f.err = nil })
		if !s.Present || !s.Privileged || s.Why != "" {
			t.Errorf("after the error cleared, state = %+v; want present, privileged and no reason", s)
		}
		if len(s.Peers) != 1 {
			t.Errorf("after the error cleared, there are %d peers, want 1", len(s.Peers))
		}

		if s = soon(func() { f.err = errResponse }); !s.Privileged || len(s.Peers) != 1 || !strings.Contains(s.Why, errResponse.Error()) {
			t.Errorf("after a transient error, state = %+v, want the previous state with the error in Why", s)
		}
		f.set(func() { f.err = nil })
		if s = soon(func() { f.linkErr = syscall.EMFILE }); !s.Present || len(s.Peers) != 1 || !strings.Contains(s.Why, "read link kubespan") {
			t.Errorf("after EMFILE, state = %+v, want the previous state with the error in Why", s)
		}
		f.set(func() { f.linkErr = nil })

		if s = soon(func() { f.err, f.addrs = nil, nil }); s.Present || s.Peers != nil || s.Link != 9 {
			t.Errorf("without an address, state = %+v, want link 9 but not present and no peers", s)
		}
		if s = soon(func() { f.found, f.l = false, link{} }); s.Present || s.Link != 0 {
			t.Errorf("without the link, state = %+v, want not present and link 0", s)
		}
	})
}

// A flood of notifications causes only about 50 reads per second.
func TestStormOfNotifications(t *testing.T) {
	f := newFake()
	run(t, f, func(r *Reader) {
		var before, after int
		f.set(func() { before = f.looks })
		for range 1000 {
			f.edit(func() {})
			time.Sleep(time.Millisecond)
		}
		f.set(func() { after = f.looks })
		if looks := after - before; looks > 60 || looks < 40 {
			t.Errorf("%d reads in a second, want 40 to 60", looks)
		}
	})
}

func TestSealedErrorsKeepNoText(t *testing.T) {
	const secret = "private_key=0123456789abcdef"
	for name, row := range map[string]struct{ in, want error }{
		"text":   {errors.New("wguser: invalid key=value pair: " + secret), errResponse},
		"errno":  {&os.SyscallError{Syscall: secret, Err: syscall.EPERM}, syscall.EPERM},
		"path":   {&os.PathError{Op: secret, Err: os.ErrNotExist}, os.ErrNotExist},
		"enoent": {&os.PathError{Op: "open", Path: secret, Err: syscall.ENOENT}, syscall.ENOENT},
	} {
		if got := withoutKeys(row.in); got != row.want || strings.Contains(got.Error(), secret) {
			t.Errorf("%s: withoutKeys = %v, want %v", name, got, row.want)
		}
	}
}

func TestLoggerOfChanges(t *testing.T) {
	f := newFake()
	var log bytes.Buffer
	synctest.Test(t, func(t *testing.T) {
		r := New(Config{Logger: slog.New(slog.NewTextHandler(&log, nil))})
		r.source = f
		ctx, stop := context.WithCancel(t.Context())
		done := make(chan error)
		go func() { done <- r.Run(ctx) }()
		time.Sleep(time.Minute)
		f.edit(func() { f.found = false })
		time.Sleep(time.Minute)
		stop()
		<-done
	})
	if n := strings.Count(log.String(), "\n"); n != 2 || !strings.Contains(log.String(), "kubespan found") || !strings.Contains(log.String(), "kubespan gone") {
		t.Errorf("logged %d lines, want one for found and one for gone: %s", n, log.String())
	}
}
