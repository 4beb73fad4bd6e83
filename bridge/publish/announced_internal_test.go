package publish

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/mdns"
)

func TestAnnouncedGateways(t *testing.T) {
	ip := netip.MustParseAddr("192.0.2.7")
	got := gatewaysOf([]mdns.Service{
		{Type: "_slzb-06._tcp", Name: "radio", Host: "slzb", Port: 1, Address: ip, Text: []string{"serial_number=42"}},
		{Type: "_zigbee-coordinator._tcp", Name: "the same port", Host: "slzb", Port: 1, Address: ip},
		{Type: "_zigbee-coordinator._tcp", Name: "of an agent", Host: "serialspan-a1b2c3", Port: 2, Address: ip},
		{Type: "_zwave._tcp", Name: "not raw", Host: "zwa", Port: 3, Address: ip, Text: []string{"protocol=esphome"}},
		{Type: "_iostream._tcp", Name: "boiler", Host: "a b", Port: 4, Address: ip, Text: []string{"gensiostack=telnet(rfc2217),tcp"}},
		{Type: "_iostream._tcp", Name: "encrypted", Host: "pi", Port: 5, Address: ip, Text: []string{"gensiostack=ssl,tcp"}},
	}, map[string]string{"slzb.local:1": "zigbee"})
	want := []client.Gateway{
		{Address: "tcp://slzb.local:1", IP: "192.0.2.7", Name: "radio", Kind: "zigbee", Serial: "42", Device: "zigbee"},
		{Address: "esphome://zwa.local:3/zwave", IP: "192.0.2.7", Name: "not raw", Kind: "zwave"},
		{Address: "rfc2217://192.0.2.7:4", IP: "192.0.2.7", Name: "boiler"},
	}
	if !slices.Equal(got, want) {
		t.Errorf("got  %+v\nwant %+v", got, want)
	}
}
