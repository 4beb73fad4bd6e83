package reachability

import (
	"fmt"
	"net"
	"net/netip"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
)

func TestSilentJoinAddress(t *testing.T) {
	at, other, down := netip.MustParseAddrPort, identity.NodeID{1}, identity.NodeID{2}
	subnets := []netip.Prefix{netip.MustParsePrefix("192.168.1.5/24"), netip.MustParsePrefix("172.17.0.1/16")}
	members := []mesh.Member{
		{ID: identity.NodeID{9}, Self: true, Endpoints: []netip.AddrPort{at("192.168.1.5:51821"), at("198.51.100.1:1024")}},
		{ID: other}, {ID: down},
	}

	for name, c := range map[string]struct {
		resolved  string // empty for an mDNS name that does not resolve
		member    identity.NodeID
		isAlone   bool
		want      problem.Code
		webSocket bool
	}{
		"own subnet":              {resolved: "192.168.1.9:51821", want: problem.NoteJoinAddress},
		"own subnet, host moved":  {resolved: "192.168.1.9:51821", member: other, want: problem.NoteJoinAddress},
		"own subnet, alone":       {resolved: "192.168.1.9:51821", isAlone: true, want: problem.JoinNoAnswer},
		"own public address":      {resolved: "198.51.100.1:40000", want: problem.NoteJoinAddress},
		"Docker's subnet":         {resolved: "172.17.0.9:51821", want: problem.JoinNoAnswer},
		"another private network": {resolved: "10.0.0.9:51821", isAlone: true, want: problem.JoinNoAnswer},
		"distant":                 {resolved: "203.0.113.9:51821", want: problem.JoinNoAnswer, webSocket: true},
		"member is down":          {resolved: "192.168.1.9:51821", member: down, want: problem.NodeOffline},
		"member is down, alone":   {resolved: "192.168.1.9:51821", member: down, isAlone: true, want: problem.NodeOffline},
		"mDNS":                    {want: problem.NoteJoinAddress},
		"mDNS, member is down":    {member: down, want: problem.NodeOffline},
	} {
		s := Seed{JoinStatus: mesh.JoinStatus{Address: "hub.local:51821", Err: &net.DNSError{}}, Member: c.member}
		if c.resolved != "" {
			s.Address, s.Err, s.Addrs = "hub.example.net:51821", fmt.Errorf("no answer: %w", mesh.ErrNoAnswer), []netip.AddrPort{at(c.resolved)}
		}
		s.IsLocal = isLocal(s, members, subnets)
		alive := []identity.NodeID{other}
		if c.isAlone {
			alive = nil
		}

		got := JoinProblems([]Seed{s}, members, alive)
		if len(got) != 1 || got[0].Code != c.want {
			t.Errorf("%s: the problems are %+v, want only %s", name, got, c.want)
			continue
		}
		says := func(word string) bool { return strings.Contains(got[0].Cause+got[0].Next, word) }
		if !says("cluster.join") || says("WebSocket") != c.webSocket || says("secret") != (c.want == problem.JoinNoAnswer) {
			t.Errorf("%s: wrong advice: %+v", name, got)
		}
	}
}
