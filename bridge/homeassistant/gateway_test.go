package homeassistant_test

import (
	"context"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
)

// A client can use a radio behind a gateway, even right after the gateway has dropped the connection.
func TestGateway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dialled := make(chan net.Conn, 2)
		config := publish.Config{Policy: profile.Policy{Publish: profile.PublishListed, Rules: []profile.Rule{
			{Match: profile.Match{Path: "tcp://esp:23"}, Name: "garage-zwave", Kind: "zwave"},
		}}}
		config.Ports.Dial = func(context.Context, string, string) (net.Conn, error) {
			near, far := bridgetest.NewStreams(4096)
			dialled <- far
			return near, nil
		}
		h := newFixture(t, config, "zwave")
		defer h.Close()

		answer := func(radio net.Conn) {
			t.Helper()
			for _, step := range [][2]string{{askHome, ack + home}, {ack, ""}} {
				if have, err := bridgetest.ReadExactly(radio, len(step[0])); string(have) != step[0] {
					t.Fatalf("the radio got %x, %v, want %x", have, err, step[0])
				}
				_, _ = io.WriteString(radio, step[1])
			}
		}

		radio := <-dialled
		if first, err := bridgetest.ReadExactly(radio, 1); string(first) != "\x15" { // the home ID query starts with a NAK
			t.Fatalf("the radio got %x, %v, want a NAK", first, err)
		}
		answer(radio)
		<-time.After(time.Second)
		if status := h.server.Statuses()[0]; status.HomeID != 0xc0ffee01 {
			t.Fatalf("status = %+v, want home ID 0xc0ffee01", status)
		}

		js := h.connect("zwave-js")
		js.send(129, nil)
		js.receive(151)

		_ = radio.Close()
		radio = <-dialled
		js.send(128, []byte("\x0a\x05"+askHome))
		answer(radio)
		for _, want := range []string{"\x0a\x01" + ack, "\x0a\x0a" + home} {
			if have := string(js.receive(128)); have != want {
				t.Errorf("message %x, want %x", have, want)
			}
		}
	})
}
