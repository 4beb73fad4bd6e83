package client_test

import (
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"slices"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
)

// The agent sends two device lists, and the watch then ends in various ways. The callback may retain each list,
// and WatchDevices returns the reason why it ended.
func TestWatchDevices(t *testing.T) {
	const lists = `{"devices": [{"name": "a"}]}` + "\n" + `{"devices": [{"name": "b"}], "newer": 1}` + "\n"
	isStopping := func(err error) bool { return errors.Is(err, client.Stopping) }
	for _, test := range []struct {
		name, rest string
		result     error // returned by the callback
		want       []string
		isReason   func(error) bool
	}{
		{"the agent stops", "", nil, []string{"a", "b"}, isStopping},
		{"the agent is killed within a list", `{"devices": [{"na`, nil, []string{"a", "b"}, isStopping},
		{"a list is invalid", "?\n", nil, []string{"a", "b"}, func(err error) bool { return errors.As(err, new(*json.SyntaxError)) }},
		{"the callback fails", "", io.ErrShortWrite, []string{"a"}, func(err error) bool { return err == io.ErrShortWrite }},
	} {
		socket := agent(t, func(w http.ResponseWriter, r *http.Request) {
			if r.RequestURI == "/v1/devices?watch=1" {
				io.WriteString(w, lists+test.rest)
			}
		})

		var kept [][]client.Device
		err := client.New(client.Config{Socket: socket}).WatchDevices(t.Context(), func(devices []client.Device) error {
			kept = append(kept, devices)
			return test.result
		})

		var got []string
		for _, d := range slices.Concat(kept...) {
			got = append(got, d.Name)
		}
		if !slices.Equal(got, test.want) || !test.isReason(err) {
			t.Errorf("%s: got the devices %v and the error %v, want %v and that reason", test.name, got, err, test.want)
		}
	}
}
