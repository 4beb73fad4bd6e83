package websocket

import (
	"context"
	"net"
	"net/http"
	"net/url"
	"testing"
)

// firstWrite returns the size of the first write on the connection that start opens with dial.
func firstWrite(t *testing.T, start func(dial DialFunc)) int {
	near, far := net.Pipe()
	done := make(chan struct{})
	go func() {
		defer close(done)
		start(func(context.Context, string, string) (net.Conn, error) { return near, nil })
	}()

	n, err := far.Read(make([]byte, 4096))
	if err != nil {
		t.Error(err)
	}
	far.Close()
	<-done
	return n
}

func TestTLSHelloIsSmall(t *testing.T) {
	for to, start := range map[string]func(DialFunc){
		"a member": func(dial DialFunc) {
			_, _ = connect(t.Context(), dial, "wss://hub.example/mesh", [][32]byte{{1}}, nil, 0) // fails when the pipe closes
		},
		"a proxy": func(dial DialFunc) {
			transport := &http.Transport{DialContext: dial}
			useProxy(transport, &url.URL{Scheme: "https", Host: "proxy.example", User: url.User("me")})
			request, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, "https://hub.example/mesh", nil)
			_, _ = transport.RoundTrip(request) // fails when the pipe closes
		},
	} {
		if size := firstWrite(t, start); size < 100 || size > 400 {
			t.Errorf("the TLS hello to %s has %d bytes, want 100 to 400", to, size)
		}
	}
}
