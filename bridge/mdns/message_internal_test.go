package mdns

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"go.uber.org/goleak"
	"golang.org/x/net/dns/dnsmessage"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var (
	here = netip.MustParseAddr("192.0.2.5")
	all  = []Service{
		{Type: "_esphomelib._tcp", Name: "a", Host: "a", Port: 6060, Text: []string{"mac=02"}},
		{Type: "_zwave._tcp", Name: "attic.zwave", Host: "a", Port: 6060, Text: []string{"protocol=esphome"}},
		{Type: "_zwave._tcp", Name: "b", Host: "b", Port: 6061, Text: []string{"protocol=esphome"}},
	}
)

// ask builds a query. If known is set, the query lists that instance as a known answer.
func ask(t testing.TB, name string, kind dnsmessage.Type, known string) []byte {
	t.Helper()
	m := dnsmessage.Message{Header: dnsmessage.Header{ID: 7}, Questions: []dnsmessage.Question{{Name: dnsmessage.MustNewName(name), Type: kind, Class: dnsmessage.ClassINET}}}
	if known != "" {
		m.Answers = []dnsmessage.Resource{{
			Header: dnsmessage.ResourceHeader{Name: dnsmessage.MustNewName(name), Class: dnsmessage.ClassINET, TTL: 4000},
			Body:   &dnsmessage.PTRResource{PTR: dnsmessage.MustNewName(known)},
		}}
	}
	message, err := m.Pack()
	if err != nil {
		t.Fatal(err)
	}
	return message
}

// formatAnswers formats the answer records of a message, with their TTLs in seconds.
func formatAnswers(t *testing.T, message []byte) (lines []string) {
	t.Helper()
	var m dnsmessage.Message
	if err := m.Unpack(message); err != nil {
		t.Fatal(err)
	}

	for _, a := range m.Answers {
		text := fmt.Sprintf("%s %d ", strings.TrimSuffix(a.Header.Name.String(), ".local."), a.Header.TTL)
		switch body := a.Body.(type) {
		case *dnsmessage.PTRResource:
			text += "PTR " + strings.TrimSuffix(body.PTR.String(), ".local.")
		case *dnsmessage.SRVResource:
			text += fmt.Sprintf("SRV %s%d", body.Target, body.Port)
		case *dnsmessage.TXTResource:
			text += "TXT " + strings.Join(body.TXT, " ")
		case *dnsmessage.AResource:
			text += "A " + netip.AddrFrom4(body.A).String()
		}
		lines = append(lines, text)
	}
	return lines
}

func TestAnswer(t *testing.T) {
	zwave := []string{
		"_zwave._tcp 4500 PTR attic-zwave._zwave._tcp", "attic-zwave._zwave._tcp 120 SRV a.local.6060", "attic-zwave._zwave._tcp 4500 TXT protocol=esphome",
		"_services._dns-sd._udp 4500 PTR _zwave._tcp", "a 120 A 192.0.2.5",
		"_zwave._tcp 4500 PTR b._zwave._tcp", "b._zwave._tcp 120 SRV b.local.6061", "b._zwave._tcp 4500 TXT protocol=esphome",
		"_services._dns-sd._udp 4500 PTR _zwave._tcp", "b 120 A 192.0.2.5",
	}

	for _, test := range []struct {
		name, ask string
		kind      dnsmessage.Type
		known     string
		want      []string
	}{
		{"all of a type in one message", "_zwave._tcp.local.", dnsmessage.TypePTR, "", zwave},
		{"one is known", "_ZWave._tcp.local.", dnsmessage.TypePTR, "attic-zwave._zwave._tcp.local.", zwave[5:]},
		{"an address", "b.local.", dnsmessage.TypeA, "", zwave[5:]},
		{"others", "_http._tcp.local.", dnsmessage.TypePTR, "", nil},
		{"no such record", "b.local.", dnsmessage.TypeAAAA, "", nil},
	} {
		t.Run(test.name, func(t *testing.T) {
			q, ok := parse(ask(t, test.ask, test.kind, test.known))
			answers := q.responses(all, here, false)
			var have []string
			for _, one := range answers {
				have = append(have, formatAnswers(t, one)...)
			}
			if !ok || !slices.Equal(have, test.want) || len(answers) > 1 {
				t.Errorf("%d messages\n%s\nwant\n%s", len(answers), strings.Join(have, "\n"), strings.Join(test.want, "\n"))
			}
		})
	}
}

// A legacy unicast response repeats the query's question and ID.
func TestLegacy(t *testing.T) {
	q, _ := parse(ask(t, "a.local.", dnsmessage.TypeA, ""))
	var m dnsmessage.Message
	if err := m.Unpack(q.responses(all, here, true)[0]); err != nil {
		t.Fatal(err)
	}

	if m.ID != 7 {
		t.Errorf("ID = %d, want 7", m.ID)
	}
	if len(m.Questions) != 1 {
		t.Errorf("got %d questions, want 1", len(m.Questions))
	}
	if ttl := m.Answers[0].Header.TTL; ttl != lifetimeLegacy {
		t.Errorf("TTL = %d, want %d", ttl, lifetimeLegacy)
	}
	if class := m.Answers[1].Header.Class; class != dnsmessage.ClassINET {
		t.Errorf("class = %v, want ClassINET without the cache-flush bit", class)
	}
}

// A goodbye message revokes a service's records, but not its service type, which other services may share.
func TestGoodbye(t *testing.T) {
	want := []string{"_esphomelib._tcp 0 PTR a._esphomelib._tcp", "a._esphomelib._tcp 0 SRV a.local.6060", "a._esphomelib._tcp 0 TXT mac=02", "a 0 A 192.0.2.5"}
	if have := formatAnswers(t, messages(all[:1], here, 0, query{})[0]); !slices.Equal(have, want) {
		t.Errorf("goodbye records = %q, want %q", have, want)
	}
}

// TestOneAddress: a service that listens on one address is announced only on that address's network.
func TestOneAddress(t *testing.T) {
	s := all[0]
	s.Address = here
	if n := len(messages([]Service{s}, here, lifetimeOther, query{})); n != 1 {
		t.Errorf("got %d messages on the service's link, want 1", n)
	}
	if n := len(messages([]Service{s}, here.Next(), lifetimeOther, query{})); n != 0 {
		t.Errorf("got %d messages on a different link, want 0", n)
	}
}

// TestMany: many services are split into messages of at most maxMessage bytes.
func TestMany(t *testing.T) {
	var many []Service
	for i := range 100 {
		many = append(many, Service{Type: "_esphomelib._tcp", Name: fmt.Sprint("n", i), Host: fmt.Sprint("n", i), Port: 1, Text: []string{strings.Repeat("x", 200)}})
	}
	n := 0
	for _, message := range messages(many, here, lifetimeOther, query{}) {
		n += len(formatAnswers(t, message))
		if len(message) > maxMessage {
			t.Errorf("message size = %d, want at most %d", len(message), maxMessage)
		}
	}
	if n != 5*len(many) {
		t.Errorf("got %d records, want %d", n, 5*len(many))
	}
}

func FuzzParse(f *testing.F) {
	f.Add(ask(f, "_zwave._tcp.local.", dnsmessage.TypePTR, "b._zwave._tcp.local."))
	f.Add(messages(all, here, lifetimeOther, query{})[0])
	f.Fuzz(func(t *testing.T, message []byte) {
		if q, ok := parse(message); ok {
			q.responses(all, here, false)
			q.responses(all, here, true)
		}
	})
}
