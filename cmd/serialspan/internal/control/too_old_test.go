package control_test

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
)

// Requests from clients older than version 0.1.0 get an error saying that the client is too old.
func TestTooOld(t *testing.T) {
	socket := serve(t, newAgent())
	for _, row := range []struct {
		request, upgrade string
		status           int
	}{
		{"POST /v1/console?device=garage-zwave&take=normal", "serialspan-raw", http.StatusNotImplemented},
		{"POST /v1/monitor?device=garage-zwave", "serialspan-monitor", http.StatusNotImplemented},
		{"POST /v1/ports?device=garage-zwave", "serialspan-port", http.StatusNotImplemented},
		{"GET /v1/console/7", "", http.StatusOK},
	} {
		conn, err := net.Dial("unix", socket)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()

		fmt.Fprintf(conn, "%s HTTP/1.1\r\nHost: agent\r\nUpgrade: %s\r\n\r\n", row.request, row.upgrade)
		response, err := http.ReadResponse(bufio.NewReader(conn), nil)
		if err != nil {
			t.Fatal(err)
		}

		var answer client.ErrorAnswer
		if err := json.NewDecoder(response.Body).Decode(&answer); err != nil || answer.Error == nil {
			t.Fatalf("%s: no error answer: %v", row.request, err)
		}
		if response.StatusCode != row.status || !errors.Is(answer.Error, client.Unsupported) || !strings.Contains(answer.Error.Text, "too old") {
			t.Errorf("%s: got status %d and error %v (%v), want %d and Unsupported as too old", row.request, response.StatusCode, answer.Error, answer.Error.Code, row.status)
		}
	}
}
