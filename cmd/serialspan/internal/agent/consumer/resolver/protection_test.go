package resolver

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

// runningCluster is a cluster whose members all respond.
type runningCluster struct{ shortNames }

func (runningCluster) IsStarting() bool                              { return false }
func (runningCluster) Answers(context.Context, identity.NodeID) bool { return true }

// lockUser is a consumer of the name "lock", which either of two hosts may publish.
type lockUser struct {
	*Resolver
	t      *testing.T
	config Config
	owners [2]*registry.Registry
}

var strong = registry.Protection{Record: 1, MaxStale: time.Second, MaxStaleToDevice: time.Second, Line: "9600n81", IsRestricted: true, Revision: 5}

// newLockUser returns a consumer that has opened the name on host 0, with two different queries.
func newLockUser(t *testing.T, first registry.Protection) *lockUser {
	u := &lockUser{t: t}
	members := map[identity.NodeID]registry.MemberView{}
	for i := range u.owners {
		id := identity.FromSeed([32]byte{byte(i + 1)})
		u.owners[i] = registry.New(registry.Config{Identity: id})
		members[id.ID()] = registry.MemberView{Alive: true}
	}
	u.config = Config{
		Dir: t.TempDir(), Logger: slog.New(slog.DiscardHandler), Registry: registry.New(registry.Config{Identity: identity.FromSeed([32]byte{9})}),
		NodeID: func(string) (string, bool) { return "", false }, Cluster: runningCluster{}, HasSession: func(string) bool { return false },
	}
	u.config.Registry.SetMembers(members)
	u.Resolver = Open(u.config)
	t.Cleanup(u.close)

	u.moveTo(0, "A53X7K", first)
	for _, query := range []string{"lock", "kind=zwave"} {
		found, err := u.Resolve(query)
		if err != nil {
			t.Fatal(err)
		}
		u.Remember(query, targetOf(found))
	}
	return u
}

func (u *lockUser) close() {
	for _, f := range u.Files() {
		f.Close()
	}
}

// moveTo makes one host publish the name, and the other one withdraw it.
func (u *lockUser) moveTo(host int, serial string, p registry.Protection) {
	lock := registry.Device{Name: "lock", Kind: "zwave", Hardware: registry.Hardware{VID: "0403", PID: "6001", Serial: serial}, Protection: p}
	gone, _ := u.owners[1-host].Publish(nil)
	added, _ := u.owners[host].Publish([]registry.Device{lock})
	for _, m := range append(gone, added...) {
		if _, err := u.config.Registry.Merge(m.Wire); err != nil {
			u.t.Fatal(err)
		}
		u.FollowProtection()
	}
}

// want checks the only problem's losses, before and after a restart. "" means no problem.
func (u *lockUser) want(losses string) {
	u.t.Helper()
	for _, when := range []string{"before", "after"} {
		var got []string
		for _, p := range u.Problems() {
			_, text, _ := strings.Cut(p.Cause, ": ")
			got = append(got, text)
		}
		if strings.Join(got, " | ") != losses {
			u.t.Fatalf("%s a restart the losses are %q, want %q", when, got, losses)
		}
		u.close()
		u.Resolver = Open(u.config)
		u.FollowProtection()
	}
}

func (u *lockUser) accept() {
	u.t.Helper()
	if _, err := u.Accept("lock"); err != nil {
		u.t.Fatal(err)
	}
}

func TestWeakerProtection(t *testing.T) {
	const losses = "max_stale is off instead of 1s, and allow is all instead of a list"
	weak, weakAfterLoss := registry.Protection{Record: 1, Line: "9600n81", Revision: 6}, registry.Protection{Record: 2, Line: "9600n81", Revision: 6}
	at := func(revision uint32, p registry.Protection) registry.Protection {
		p.Revision = revision
		return p
	}

	for title, test := range map[string]func(*lockUser){
		"on another host, until accepted": func(u *lockUser) {
			u.moveTo(1, "A53X7K", weak)
			u.want(losses)
			found, _ := u.Resolve("lock")
			u.Remember("lock", targetOf(found)) // a session changes nothing
			u.want(losses)
			u.accept()
			u.want("")
		},
		"on another host, until restored": func(u *lockUser) {
			u.moveTo(1, "A53X7K", weak)
			u.moveTo(1, "A53X7K", strong)
			u.want("")
			u.moveTo(1, "A53X7K", weak) // from now on, that host checks its own edits
			u.want("")
		},
		"the same owner checks it itself": func(u *lockUser) {
			u.moveTo(0, "A53X7K", weak)
			u.want("")
			u.moveTo(1, "A53X7K", weak)
			u.want("")
		},
		"the owner has lost its state": func(u *lockUser) {
			u.moveTo(0, "A53X7K", weakAfterLoss)
			u.want(losses)
		},
		"the owner is restored from an older backup": func(u *lockUser) {
			for _, revision := range []uint32{5, 4, 9} { // later edits of other settings do not end it
				u.moveTo(0, "A53X7K", at(revision, weak))
				u.want(losses)
			}
			u.moveTo(0, "A53X7K", strong)
			u.want("")
			u.moveTo(0, "A53X7K", weak) // from now on, it checks its own edits again
			u.want("")
		},
		"the owner is restored from a backup with the same settings": func(u *lockUser) {
			u.moveTo(0, "A53X7K", at(2, strong))
			u.want("")
			u.moveTo(0, "A53X7K", at(3, weak))
			u.want("")
		},
		"an older owner's is unknown": func(u *lockUser) {
			u.moveTo(1, "A53X7K", registry.Protection{})
			u.want("")
			u.moveTo(1, "A53X7K", weak)
			u.want(losses)
		},
		"accepting a different stick does not hide it": func(u *lockUser) {
			u.moveTo(1, "B77Q2M", weak)
			u.want("")
			u.accept()
			u.want(losses)
			u.accept()
			u.want("")
		},
	} {
		t.Run(title, func(t *testing.T) { test(newLockUser(t, strong)) })
	}

	t.Run("an owner's upgrade raises no problem", func(t *testing.T) {
		u := newLockUser(t, registry.Protection{})
		u.moveTo(0, "A53X7K", weak)
		u.want("")
	})
}

// radio returns the protection that a built-in radio profile gives to a stick on the host with this record.
func radio(record uint32, kind, line string, limit time.Duration) registry.Protection {
	return registry.Protection{Record: record, Line: line, LineRadio: kind, MaxStaleToDevice: limit, MaxStaleRadio: kind}
}

// A radio stick on another host replaces one of a different model.
func TestReplacedRadioProfile(t *testing.T) {
	const lostLimit, lostLine = "max_stale_to_device is 9s instead of 6s", "line is 460800n81 instead of 115200n81"
	older, newer := radio(1, "zigbee", "115200n81", 6*time.Second), radio(2, "zigbee", "460800n81", 9*time.Second)
	ruled := older
	ruled.LineRadio, ruled.IsLineForAnyModel = "", true

	for title, test := range map[string]struct {
		was, now registry.Protection
		losses   string
	}{
		"the same kind":          {older, newer, ""},
		"a different kind":       {radio(1, "thread", "115200n81", 6*time.Second), newer, lostLimit + ", and " + lostLine},
		"a line from a rule":     {ruled, newer, lostLine},
		"the old owner is 0.9.0": {radio(1, "", "115200n81", 6*time.Second), newer, lostLimit + ", and " + lostLine},
		"the new owner is 0.9.0": {older, radio(2, "", "460800n81", 9*time.Second), lostLimit + ", and " + lostLine},
	} {
		t.Run(title, func(t *testing.T) {
			u := newLockUser(t, test.was)
			u.want("") // the source must survive a restart
			u.moveTo(1, "B77Q2M", test.now)
			u.accept()
			u.want(test.losses)

			for _, p := range u.Problems() {
				if strings.Contains(p.Next, "115200") {
					t.Errorf("the advice is %q, want it without the old model's line settings", p.Next)
				}
			}
		})
	}
}

// The advice works whether or not the device has a rule on its new host.
func TestAdviceNeedsNoRule(t *testing.T) {
	const (
		command = "run `serialspan publish lock --max-stale 1s --protocol modbus --line 9600n81`"
		rule    = `set allow in a rule (if the device has none, add one with match: {vid: "0403", pid: "6001", serial: "A53X7K"})`
	)
	was := strong
	was.Protocol, was.IsLineForAnyModel = "modbus", true
	unrestricted := was
	unrestricted.IsRestricted = false

	for want, now := range map[string]registry.Protection{
		command:                  {Record: 2, Line: "115200n81", IsRestricted: true},
		rule:                     unrestricted,
		rule + " and " + command: {Record: 2, Line: "115200n81"},
	} {
		u := newLockUser(t, was)
		u.moveTo(1, "A53X7K", now)
		if all := u.Problems(); len(all) != 1 || !strings.Contains(all[0].Next, ", "+want+", or to keep") {
			t.Errorf("the problems are %+v, want one that advises %q", all, want)
		}
	}
}
