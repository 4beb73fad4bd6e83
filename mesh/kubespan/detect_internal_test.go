package kubespan

import (
	"net/netip"
	"strings"
	"testing"
)

func TestDetect(t *testing.T) {
	const ula = "fd7f:175a:b97c:5602:2c1a:b6ff:fe53:8169/64"
	good := link{index: 9, name: "kubespan", kind: "wireguard", mtu: 1280}
	with := func(edit func(*link)) link { l := good; edit(&l); return l }

	for name, row := range map[string]struct {
		link  link
		addrs []string
		why   string // empty if KubeSpan must be detected
	}{
		"as Talos makes it":      {good, []string{ula}, ""},
		"beside others":          {good, []string{"fe80::1/64", "192.0.2.1/24", ula}, ""},
		"state up":               {with(func(l *link) { l.oper = 6 }), []string{ula}, ""},
		"down":                   {with(func(l *link) { l.oper = 2 }), []string{ula}, "not up"},
		"dormant":                {with(func(l *link) { l.oper = 5 }), []string{ula}, "not up"},
		"TUN":                    {with(func(l *link) { l.kind = "tun" }), []string{ula}, "kind tun, not wireguard"},
		"hardware":               {with(func(l *link) { l.kind = "" }), []string{ula}, "hardware"},
		"no address":             {good, nil, "no address"},
		"SideroLink's":           {good, []string{"fd7f:175a:b97c:5603::1/64"}, "no address"},
		"another ULA":            {good, []string{"fd7f:175a:b97c:56::1/64"}, "no address"},
		"another first byte":     {good, []string{"fc7f:175a:b97c:5602::1/64"}, "no address"},
		"another length":         {good, []string{"fd7f:175a:b97c:5602::1/128"}, "no address"},
		"IPv4":                   {good, []string{"10.0.0.2/24"}, "no address"},
		"IPv4 mapped, of length": {good, []string{"::ffff:253.0.0.2/64"}, "no address"},
	} {
		t.Run(name, func(t *testing.T) {
			var addrs []netip.Prefix
			for _, a := range row.addrs {
				addr, bits, _ := strings.Cut(a, "/")
				n := map[string]int{"64": 64, "128": 128, "24": 24}[bits]
				addrs = append(addrs, netip.PrefixFrom(netip.MustParseAddr(addr), n))
			}

			s := detect(row.link, wireGuardKind, addrs)
			if s.Present != (row.why == "") || !strings.Contains(s.Why, row.why) || (s.Why == "") != s.Present {
				t.Errorf("detect = %+v, want Why to contain %q, and Present only if that is empty", s, row.why)
			}
			if s.Link != 9 || s.MTU != 1280 || s.Address.IsValid() != s.Present {
				t.Errorf("detect = %+v, want link 9, MTU 1280, and an address only if present", s)
			}
			if s.Present && (netip.PrefixFrom(s.Address, 64).String() != ula || s.Prefix.String() != "fd7f:175a:b97c:5602::/64") {
				t.Errorf("got address %v and prefix %v, want those of %s", s.Address, s.Prefix, ula)
			}
		})
	}
}
