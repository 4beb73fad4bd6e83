package pktinfo

import (
	"net"
	"net/netip"
	"testing"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestOnlyWildcardSocketsSetASource(t *testing.T) {
	for _, row := range []struct {
		bound, local     string
		hasSource, fails bool
	}{
		{bound: "0.0.0.0", local: "127.0.0.1", hasSource: true},
		{bound: "127.0.0.1", local: "127.0.0.1"},
		{bound: "127.0.0.1", local: "127.0.0.2", fails: true},
	} {
		socket, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.ParseIP(row.bound)})
		if err != nil {
			t.Fatal(err)
		}
		conn, err := New(socket)
		if err != nil {
			t.Fatal(err)
		}

		control, err := conn.controlFor(netip.MustParseAddr(row.local))
		if (control != nil) != row.hasSource || (err != nil) != row.fails {
			t.Errorf("controlFor = %x, %v; want %+v", control, err, row)
		}
		conn.Close()
	}
}
