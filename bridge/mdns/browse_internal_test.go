package mdns

import (
	"net/netip"
	"reflect"
	"testing"

	"golang.org/x/net/dns/dnsmessage"
)

var coordinator = Service{
	Type: "_slzb-06._tcp", Name: "Shed Radio", Host: "shed", Port: 6638, Text: []string{"radio_type=znp"}, Address: netip.MustParseAddr("192.0.2.7"),
}

// If a responder sends only the requested record each time, the browser queries for the missing ones until the
// service is complete.
func TestBrowseAsksForWhatIsMissing(t *testing.T) {
	var all dnsmessage.Message
	if err := all.Unpack(pack([]Service{coordinator}, coordinator.Address, lifetime, query{})); err != nil {
		t.Fatal(err)
	}

	h, types := newRecordSet(), []string{"_zwave._tcp", coordinator.Type}
	for range queryRounds {
		if got := h.services(types); got != nil {
			t.Fatalf("%+v is listed without its address", got)
		}
		for _, q := range h.missing(types) {
			for _, r := range all.Answers {
				if q.is(r.Header.Name.String(), r.Header.Type) {
					message, _ := (&dnsmessage.Message{Header: all.Header, Additionals: []dnsmessage.Resource{r}}).Pack()
					h.add(message)
				}
			}
		}
	}
	if got := h.services(types); !reflect.DeepEqual(got, []Service{coordinator}) {
		t.Errorf("services = %+v, want %+v", got, coordinator)
	}

	gone := newRecordSet()
	if gone.add(pack([]Service{coordinator}, coordinator.Address, 0, query{})); gone.services(types) != nil {
		t.Error("a revoked service is listed")
	}
}

func FuzzHeard(f *testing.F) {
	f.Add(pack([]Service{coordinator}, coordinator.Address, lifetime, query{}))
	f.Fuzz(func(t *testing.T, message []byte) {
		h, types := newRecordSet(), []string{coordinator.Type}
		h.add(message)
		if n := max(len(h.instances), len(h.locations), len(h.texts), len(h.hosts)); n > maxRecords {
			t.Errorf("kept %d names, want at most %d", n, maxRecords)
		}
		for _, q := range h.missing(types) {
			q.pack()
		}
		for _, s := range h.services(types) {
			if !s.Address.Is4() || s.Port == 0 {
				t.Errorf("service = %+v, want an IPv4 address and a port", s)
			}
		}
	})
}
