package members

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/roster"
)

func TestForgottenKeepsTheMostPromising(t *testing.T) {
	var list forgotten
	var count byte
	add := func(now time.Duration, name, address string, r roster.Record) {
		count++
		r.Name, r.Endpoints = name, []netip.AddrPort{netip.MustParseAddrPort(address)}
		r.WireGuard, r.Start = identity.WireGuardKey{count}, roster.Start{count}
		signed, err := roster.Sign(identity.FromSeed([32]byte{count}), identity.ClusterID{1}, r)
		if err != nil {
			t.Fatal(err)
		}
		list.add(now, signed)
	}
	has := func(name string) bool {
		return slices.ContainsFunc(list, func(f forgottenMember) bool { return f.Record().Name == name })
	}

	add(0, "laptop", "192.168.1.2:1", roster.Record{})
	add(0, "job", "192.0.2.1:1", roster.Record{Ephemeral: true})
	if len(list) > 0 {
		t.Errorf("%s was kept, want no private or ephemeral members", list[0].Record().Name)
	}

	add(0, "hub", "10.0.0.1:1", roster.Record{Hub: true, Relay: true})
	add(0, "server", "192.0.2.2:1", roster.Record{})
	for range 30 {
		add(time.Hour, "site", "192.0.2.3:1", roster.Record{Relay: true, HomeRelays: []roster.RelayHint{{1}}})
	}
	if len(list) != 8 || !has("hub") || !has("server") {
		t.Errorf("after one outage, %d members are kept (hub: %v, server: %v); want 8, including both", len(list), has("hub"), has("server"))
	}

	for range 8 {
		add(7*24*time.Hour, "newer", "192.0.2.4:1", roster.Record{})
	}
	if has("hub") {
		t.Error("members that were forgotten a week later do not displace the hub")
	}
}
