package streamport

import (
	"bytes"
	"context"
	"log/slog"
	"net"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/attach/internal/sockport"
	"github.com/serialspan/serialspan/bridge/internal/incident"
)

// Clients take the device from each other in quick succession. The first takeover is logged as such, and the
// second as a conflict between programs.
func TestTakeoversAreLogged(t *testing.T) {
	server, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()

	var log bytes.Buffer
	p := newArbiter("", slog.New(slog.NewTextHandler(&log, nil)))
	var reported []string
	p.report = func(i incident.Incident) { reported = append(reported, i.Text) }

	for i, want := range []string{"", "took the device from another", "taking the device from each other"} {
		program, err := net.Dial("tcp", server.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer program.Close()
		if _, err := program.Write([]byte{1}); err != nil {
			t.Fatal(err)
		}
		conn, err := server.Accept()
		if err != nil {
			t.Fatal(err)
		}

		c := &clientConn{Conn: sockport.NewConn(conn), end: func(error) { p.release() }}
		log.Reset()
		if err := p.acquire(context.Background(), c); err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(log.String(), want) || want == "" && log.Len() > 0 {
			t.Errorf("client %d: log = %q, want %q", i, log.String(), want)
		}
		if i == 2 {
			_ = c.Close()
		}
	}

	if want := "a new client (from 127.0.0.1) took the device from {program} (from 127.0.0.1)"; len(reported) != 2 || reported[0] != want || reported[1] != want {
		t.Errorf("incidents = %q, want %q twice", reported, want)
	}
}
