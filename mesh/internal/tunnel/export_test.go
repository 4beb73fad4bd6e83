package tunnel

import (
	"net/netip"
	"slices"
	"strings"
	"testing"
)

// SendPacket passes a packet to WireGuard as it is.
func (t *Tunnel) SendPacket(b []byte) error {
	p := new(packet)
	p.n = copy(p.buf[:], b)
	return t.ep.send(p)
}

// AllowedPrefixes returns the prefixes that WireGuard has assigned to all peers, sorted.
func (t *Tunnel) AllowedPrefixes(tb testing.TB) (all []netip.Prefix) {
	config, err := t.device.(wireGuard).IpcGet()
	if err != nil {
		tb.Fatal(err)
	}
	for line := range strings.SplitSeq(config, "\n") {
		if prefix, ok := strings.CutPrefix(line, "allowed_ip="); ok {
			all = append(all, netip.MustParsePrefix(prefix))
		}
	}
	slices.SortFunc(all, netip.Prefix.Compare)
	return all
}
