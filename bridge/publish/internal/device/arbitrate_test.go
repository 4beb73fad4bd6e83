package device_test

import (
	"errors"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

func TestArbitration(t *testing.T) {
	tests := []struct {
		name   string
		config publish.Config
		take   session.Take
		want   error // nil if the second consumer gets the device
	}{
		{"kick, normal", publish.Config{}, session.TakeNormal, nil},
		{"kick, polite", publish.Config{}, session.TakePolite, session.CodeBusy},
		{"kick, force", publish.Config{}, session.TakeForce, nil},
		{"refuse, normal", bridgetest.Refusing(), session.TakeNormal, session.CodeBusy},
		{"refuse, polite", bridgetest.Refusing(), session.TakePolite, session.CodeBusy},
		{"refuse, force", bridgetest.Refusing(), session.TakeForce, nil},
	}

	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := bridgetest.NewFixture(t, test.config, bridgetest.Zwave)
				defer f.Close()
				first, second := f.Consumer(1, 0), f.Consumer(2, 0)
				r := f.OpenRaw(first, "garage-zwave", session.TakeNormal)
				defer r.Close()

				other, err := second.Open("garage-zwave", client.PortOptions{Take: test.take})
				if !errors.Is(err, test.want) {
					t.Fatalf("second open: got %v, want %v", err, test.want)
				}

				holder := first
				if err == nil {
					holder = second
					defer other.Close()
				} else if !strings.Contains(err.Error(), first.ID.Short()) {
					t.Errorf("the refusal does not say who holds it: %v", err)
				}
				if d := f.Device("garage-zwave"); d.State != registry.StateInUse || d.User != holder.ID {
					t.Errorf("device is %v and used by %v, want in use by %v", d.State, d.User, holder.ID)
				}
			})
		})
	}
}

// TestClaim checks that only another pod can take a device that a pod has claimed. Other consumers cannot, even by
// force. If the stream breaks, the session is held for ClaimHold.
func TestClaim(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := bridgetest.NewFixture(t, publish.Config{}, bridgetest.Zwave)
		defer f.Close()
		synctest.Wait() // wait until the device is published
		open := func(peer byte, claim string, take session.Take) error {
			_, err := f.TryOwner(identity.NodeID{peer}, session.Open{Device: "garage-zwave", Claim: claim, Take: take})
			return err
		}
		user := func() string { return f.Publisher.Sessions()[0].User }

		if err := open(1, "", session.TakeNormal); err != nil {
			t.Fatal(err)
		}
		if err := open(2, "home/first", session.TakeNormal); err != nil || user() != "claim home/first" {
			t.Fatalf("open with a claim: error %v, user %q, want the claim to get the device", err, user())
		}

		for _, take := range []session.Take{session.TakeNormal, session.TakeForce} {
			if err := open(1, "", take); !errors.Is(err, session.CodeBusy) || !strings.Contains(err.Error(), "(claim home/first, which must end first)") {
				t.Errorf("open with take %v: got %v, want a busy error that names the claim", take, err)
			}
		}

		if err := open(3, "home/second", session.TakeNormal); err != nil {
			t.Errorf("the next pod has not got the device: %v", err)
		}
		if err := open(2, "home/first", session.TakePolite); !errors.Is(err, session.CodeBusy) { // a kicked consumer retries with TakePolite
			t.Errorf("open by the previous pod: got %v, want busy", err)
		}

		f.Cut()
		time.Sleep(session.ClaimHold - time.Second)
		if len(f.Publisher.Sessions()) != 1 {
			t.Error("the session ended before ClaimHold")
		}

		time.Sleep(2 * time.Second)
		if len(f.Publisher.Sessions()) != 0 {
			t.Error("the session is still held after ClaimHold")
		}
	})
}

func TestRefusals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		config := bridgetest.Refusing()
		config.Policy.Rules[0].Allow = []identity.NodeID{{1}}
		f := bridgetest.NewFixture(t, config, bridgetest.Zwave)
		defer f.Close()
		allowed, stranger := f.Consumer(1, 0), f.Consumer(2, 0)

		for name, want := range map[string]error{
			"garage-zwave": session.CodeRefused, "garage-zigbee": session.CodeNotFound, "nowhere": registry.ErrNotFound,
		} {
			if _, err := stranger.Open(name, client.PortOptions{Take: client.TakeForce}); !errors.Is(err, want) {
				t.Errorf("open %q: %v, want %v", name, err, want)
			}
		}
		_ = f.OpenRaw(allowed, "garage-zwave", session.TakeNormal).Close()

		said := func() int {
			return strings.Count(f.Logs(), `msg="open refused, access is not allowed" node=owner device=garage-zwave node=`+stranger.ID.String())
		}
		for _, read := range []bool{false, true} {
			_, err := f.TryOwner(stranger.ID, session.Open{Device: "garage-zwave", ReadOnly: read})
			key := map[bool]string{false: "add it to allow in", true: "add it to allow_read in"}[read]
			if !errors.Is(err, session.CodeRefused) || !strings.Contains(err.Error(), stranger.ID.String()) || !strings.Contains(err.Error(), key) {
				t.Errorf("got %v, want a refusal with the node's ID and %q", err, key)
			}
		}
		if said() != 1 {
			t.Errorf("the refusal was logged %d times, want 1", said())
		}

		f.Update(profile.Policy{Rules: []profile.Rule{{Match: profile.Match{VID: "0658"}, Allow: []identity.NodeID{{3}}}}})
		synctest.Wait()
		if _, err := f.TryOwner(stranger.ID, session.Open{Device: "garage-zwave"}); !errors.Is(err, session.CodeRefused) || said() != 2 {
			t.Errorf("after the rule changed: got %v and %d log lines, want a refusal and 2", err, said())
		}
	})
}

// TestHoldOfRule checks that both ends use the hold time from the device's rule, regardless of the consumer's own
// setting.
func TestHoldOfRule(t *testing.T) {
	for _, hold := range []time.Duration{3 * time.Second, 90 * time.Second} {
		t.Run(hold.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				rules := []profile.Rule{{Match: profile.Match{VID: "0658"}, Hold: hold}}
				f := bridgetest.NewFixture(t, publish.Config{Policy: profile.Policy{Rules: rules}}, bridgetest.Zwave)
				defer f.Close()
				r := f.OpenRaw(f.Consumer(1, 0), "garage-zwave", session.TakeNormal)

				f.Set(func() { f.Down = true })
				f.Cut()
				time.Sleep(hold - time.Second)
				f.Set(func() { f.Down = false })
				f.Changed()
				if _, err := r.Write([]byte("a")); err != nil {
					t.Fatal(err)
				}
				if have, err := bridgetest.ReadExactly(bridgetest.ReadFunc(f.Port(bridgetest.Zwave.Path).ToDevice.Read), 1); err != nil || string(have) != "a" {
					t.Fatalf("after reconnecting within the hold time, the device read %q, %v, want a", have, err)
				}

				f.Set(func() { f.Down = true })
				began := time.Now()
				f.Cut()
				if _, err := r.Read(make([]byte, 1)); err == nil || errors.Is(err, io.EOF) {
					t.Errorf("read after the hold time: got %v, want an error other than EOF", err)
				}
				if took := time.Since(began); took < hold || took > hold+time.Second {
					t.Errorf("hung up after %v, the rule says %v", took, hold)
				}
				_ = r.Close()
			})
		})
	}
}

// TestWriterAfterReader checks that the first writer's line settings are applied even if a read-only session is
// already open.
func TestWriterAfterReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := bridgetest.NewFixture(t, publish.Config{}, bridgetest.Zwave)
		defer f.Close()
		synctest.Wait()
		watcher, err := f.TryOwner(identity.NodeID{3}, session.Open{Device: "garage-zwave", ReadOnly: true, Kind: "monitor"})
		if err != nil {
			t.Fatal(err)
		}

		writer := f.DialOwner(session.Open{Device: "garage-zwave", Take: session.TakeNormal, Line: "9600e71"})
		if have := f.Port(bridgetest.Zwave.Path).Line().String(); have != "9600e71" || writer.Accept.Line != have {
			t.Errorf("the port has %s and ACCEPT has %s, want 9600e71 in both", have, writer.Accept.Line)
		}

		second := f.DialOwner(session.Open{Device: "garage-zwave", Take: session.TakeForce})
		if have := second.Accept.Line; have != "115200n81" {
			t.Errorf("line after the takeover = %s, want 115200n81", have)
		}

		watcher.Close()
		writer.Close()
		second.Close()
	})
}
