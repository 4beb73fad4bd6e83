package client_test

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
)

// TestMaxStaleInRequest encodes and decodes requests. An unset limit must be omitted, because older agents
// reject the key.
func TestMaxStaleInRequest(t *testing.T) {
	for limit, want := range map[client.MaxStale]string{
		0:                            `{"port":"lock"}`,
		client.MaxStaleOff:           `{"port":"lock","max_stale":"off"}`,
		client.MaxStale(time.Second): `{"port":"lock","max_stale":"1s"}`,
	} {
		body, err := json.Marshal(client.PublishRequest{Port: "lock", MaxStale: limit})
		if err != nil || string(body) != want {
			t.Errorf("the request is %s with error %v, want %s", body, err, want)
		}

		var request client.PublishRequest
		err = json.Unmarshal(body, &request)
		if got := request.Choice().Options.MaxStale; err != nil || got != time.Duration(limit) {
			t.Errorf("%s gives the limit %v with error %v, want %v", body, got, err, limit)
		}
	}
}
