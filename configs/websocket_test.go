package configs_test

import (
	"strings"
	"testing"

	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/roster"
)

func TestWebSocket(t *testing.T) {
	longest := "wss://hub.example.net/" + strings.Repeat("x", roster.MaxURL-len("wss://hub.example.net/"))
	for _, c := range []struct{ listen, url, join, want string }{
		{listen: ":8443", url: longest, join: "ws://[2001:db8::1]:8443"},
		{listen: "127.0.0.1:8443", join: longest + "/longer"},
		{listen: ":8443", url: longest + "x", want: "mesh.websocket.url: the URL is 57 bytes"},
		{url: longest, want: "set mesh.websocket.listen too"},
		{listen: "8443", want: "mesh.websocket.listen"},
		{listen: ":0", want: "mesh.websocket.listen"},
		{listen: ":8443", url: "hub.example.net", want: "use wss://HOST"},
		{join: "https://hub.example.net", want: "use wss:// instead of https://"},
		{join: "wss://", want: "cluster.join[0]"},
		{join: "wss://hub:70000", want: "cluster.join[0]"},
		{join: "wss://hub/a b", want: "cluster.join[0]"},
		{join: "wss://me:hunter2@hub", want: "cannot contain a user"},
	} {
		config := configs.Default()
		config.Mesh.WebSocket = configs.WebSocket{Listen: c.listen, URL: c.url}
		if c.join != "" {
			config.Cluster.Join = []string{c.join}
		}

		err := config.Validate()
		if (err == nil) != (c.want == "") {
			t.Errorf("%+v: Validate = %v, want an error: %t", c, err, c.want != "")
		}
		if err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%+v: Validate = %v, want an error containing %q", c, err, c.want)
		}
		if err != nil && strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%+v: the error reveals the password: %v", c, err)
		}
	}
}

// The Helm chart sets both keys through environment variables.
func TestWebSocketByEnvironment(t *testing.T) {
	want := configs.WebSocket{Listen: ":8443", URL: "wss://hub.example.net/serialspan"}
	t.Setenv("SERIALSPAN_MESH_WEBSOCKET_LISTEN", want.Listen)
	t.Setenv("SERIALSPAN_MESH_WEBSOCKET_URL", want.URL)
	if config, err := load(t, ""); err != nil || config.Mesh.WebSocket != want {
		t.Errorf("mesh.websocket = %+v, error %v; want %+v", config.Mesh.WebSocket, err, want)
	}
}
