package sockport_test

import (
	"context"
	"log/slog"
	"net"
	"testing"

	"github.com/serialspan/serialspan/bridge/attach/internal/local"
	"github.com/serialspan/serialspan/bridge/attach/internal/sockport"
	"github.com/serialspan/serialspan/bridge/client"
)

// An agent that stops just after its start must still take its predecessor's clients, in order to pass them on.
func TestStoppingPortReadmitsClientsUpToItsLimit(t *testing.T) {
	const limit = 32
	a := local.New("a", client.AttachmentSpec{Unix: client.File{Link: "unused"}}, "", nil, slog.New(slog.DiscardHandler))
	port := sockport.New(a, nil, limit, nil)
	stopped, stop := context.WithCancel(t.Context())
	stop()

	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	for i := range limit + 1 {
		program, err := net.Dial("tcp", l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer program.Close()
		kept, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		defer kept.Close()

		isAdmitted := port.Readmit(stopped, sockport.Inherited{Conn: kept, Address: kept.RemoteAddr()}) != nil
		if want := i < limit; isAdmitted != want {
			t.Fatalf("client %d of at most %d is admitted: %t, want %t", i+1, limit, isAdmitted, want)
		}
	}
}
