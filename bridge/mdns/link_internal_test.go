package mdns

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"

	"golang.org/x/net/dns/dnsmessage"
)

func linkAt(index int, name string, prefixes ...string) link {
	l := link{name: name, index: index}
	for _, p := range prefixes {
		l.prefixes = append(l.prefixes, netip.MustParsePrefix(p))
	}
	return l
}

// Programs on this host see each service with a single address, and a service is announced only on the interfaces
// where it listens.
func TestLocalAddress(t *testing.T) {
	links := []link{
		linkAt(2, "docker0", "172.17.0.1/16"), linkAt(3, "eth0", "192.0.2.5/24", "192.0.2.6/24"),
		linkAt(4, "wlan0", "192.0.2.7/24"), linkAt(5, "hassio", "172.30.32.1/23"),
	}
	services := []Service{{Name: "any"}, {Name: "app", Address: netip.MustParseAddr("172.30.32.1")}, {Name: "second", Address: netip.MustParseAddr("192.0.2.6")}}

	if have := mainLink(links, "wlan0").name; have != "wlan0" {
		t.Errorf("main link = %s, want wlan0, which has the default route", have)
	}

	var have []string
	for _, l := range links {
		for _, b := range l.batches(services, mainLink(links, "")) {
			for _, s := range b.services {
				have = append(have, fmt.Sprint(l.name, " ", s.Name, " ", b.address, " ", b.loopback))
			}
		}
	}
	want := []string{
		"docker0 any 172.17.0.1 false", "eth0 any 192.0.2.5 true", "eth0 second 192.0.2.6 true",
		"wlan0 any 192.0.2.5 false", "hassio any 172.30.32.1 false", "hassio app 172.30.32.1 true",
	}
	if !slices.Equal(have, want) {
		t.Errorf("announcements = %q, want %q", have, want)
	}
}

// A query that lists an instance as a known answer still gets its SRV, TXT and A records.
func TestKnownInstance(t *testing.T) {
	const instance = "b._zwave._tcp.local."
	for kind, name := range map[dnsmessage.Type]string{dnsmessage.TypeSRV: instance, dnsmessage.TypeTXT: instance, dnsmessage.TypeA: "b.local."} {
		q, _ := parse(ask(t, name, kind, instance))
		if have := q.wanted(all); len(have) != 1 || have[0].Name != "b" {
			t.Errorf("services for a %v query = %+v, want only b", kind, have)
		}
	}
}

func TestOpenWrtBridgeIsLAN(t *testing.T) {
	links := []link{linkAt(2, "br-3f9a0c17be42", "172.18.0.1/16"), linkAt(3, "br-lan", "192.168.1.1/24")}
	if have := mainLink(links, "").name; have != "br-lan" {
		t.Errorf("main link = %s, want br-lan", have)
	}
}
