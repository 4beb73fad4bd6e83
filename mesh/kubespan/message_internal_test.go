package kubespan

import (
	"encoding/binary"
	"encoding/hex"
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"syscall"
	"testing"

	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

// golden reads captured netlink messages from testdata.
func golden(t testing.TB, name string) []syscall.NetlinkMessage {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("testdata", name))
	if err != nil {
		t.Fatal(err)
	}
	b, err := hex.DecodeString(strings.Join(strings.Fields(string(text)), ""))
	if err != nil {
		t.Fatal(err)
	}
	all, err := syscall.ParseNetlinkMessage(b)
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// TestParseGolden parses netlink messages captured from Linux 6.18 on amd64. They describe a veth named kubespan,
// its addresses, and the routing rules that Talos sets.
func TestParseGolden(t *testing.T) {
	if binary.NativeEndian.Uint16([]byte{1, 0}) != 1 {
		t.Skip("the bytes are of a little-endian machine")
	}

	var links []link
	var addresses []string
	var rules []bool
	for _, name := range []string{"link.hex", "addresses.hex", "rules.hex"} {
		for _, m := range golden(t, name) {
			var err error
			switch m.Header.Type {
			case unix.RTM_NEWLINK:
				var l link
				l, err = parseLink(m.Data)
				links = append(links, l)
			case unix.RTM_NEWADDR:
				var address netip.Prefix
				_, address, err = parseAddress(m.Data)
				addresses = append(addresses, address.String())
			case unix.RTM_NEWRULE:
				var talos bool
				talos, err = isTalosRule(m.Data)
				rules = append(rules, talos)
			}
			if err != nil {
				t.Errorf("parse %s: %v", name, err)
			}
		}
	}

	for _, row := range []struct{ got, want any }{
		{links, []link{{index: links[0].index, name: "kubespan", kind: "veth", mtu: 1420, oper: operUp}}},
		{addresses, []string{"2001:db8::1/128", "fd7f:175a:b97c:5602:2c1a:b6ff:fe53:8169/64"}},
		{rules, []bool{false, true, false, false}},
	} {
		if !reflect.DeepEqual(row.got, row.want) {
			t.Errorf("parsed %v, want %v", row.got, row.want)
		}
	}
}

// A point-to-point link has two addresses. The local one is IFA_LOCAL, not IFA_ADDRESS.
func TestPointToPoint(t *testing.T) {
	attributes := netlink.NewAttributeEncoder()
	attributes.Bytes(unix.IFA_LOCAL, netip.MustParseAddr("fd00::1").AsSlice())
	attributes.Bytes(unix.IFA_ADDRESS, netip.MustParseAddr("fd00::2").AsSlice())
	encoded, err := attributes.Encode()
	if err != nil {
		t.Fatal(err)
	}
	header := binary.NativeEndian.AppendUint32([]byte{unix.AF_INET6, 64, 0, 0}, 9)
	if on, address, err := parseAddress(append(header, encoded...)); on != 9 || address.String() != "fd00::1/64" || err != nil {
		t.Errorf("parseAddress = %v on link %d, %v; want fd00::1/64 on link 9", address, on, err)
	}
}

// FuzzParse feeds arbitrary bytes to each netlink parser. None may panic, and links and addresses must be zero on
// error.
func FuzzParse(f *testing.F) {
	for _, name := range []string{"link.hex", "addresses.hex", "rules.hex"} {
		for _, m := range golden(f, name) {
			f.Add(m.Data)
		}
	}

	f.Fuzz(func(t *testing.T, data []byte) {
		l, err := parseLink(data)
		if err != nil && l != (link{}) {
			t.Errorf("parseLink = %+v, %v; want a zero link with the error", l, err)
		}
		on, address, err := parseAddress(data)
		if err != nil && (on != 0 || address.IsValid()) {
			t.Errorf("parseAddress = %v on link %d, %v; want zero values with the error", address, on, err)
		}
		_ = detect(l, wireGuardKind, []netip.Prefix{address})
		_, _ = isTalosRule(data)
		_, _ = parseRoute(data)
	})
}
