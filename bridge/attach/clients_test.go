package attach_test

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/attach"
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/tests/wait"
)

// listen attaches the device to a TCP port and returns the port's address.
func (b *fixture) listen(busy profile.Busy) string {
	b.t.Helper()
	s, err := b.attacher.Attach(client.AttachmentSpec{Device: "lab", TCP: "127.0.0.1:0", Busy: busy}, attach.Requester{})
	if err != nil {
		b.t.Fatal(err)
	}
	return s.Where
}

// dial connects a client, with a deadline of wait.Limit.
func (b *fixture) dial(address string) net.Conn {
	b.t.Helper()
	conn, err := net.Dial("tcp", address)
	if err == nil {
		err = conn.SetDeadline(time.Now().Add(wait.Limit))
	}
	if err != nil {
		b.t.Fatal(err)
	}
	b.t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// sendToDevice makes a client write text, and checks that the device receives exactly that.
func (b *fixture) sendToDevice(conn io.Writer, text string) {
	b.t.Helper()
	if _, err := io.WriteString(conn, text); err != nil {
		b.t.Fatal(err)
	}
	if have, err := bridgetest.ReadExactly(b.stick, len(text)); err != nil || string(have) != text {
		b.t.Fatalf("the device got %q, %v, want %q", have, err, text)
	}
}

// isClosed checks that the agent closes conn without sending any data.
func (b *fixture) isClosed(who string, conn net.Conn) {
	b.t.Helper()
	if n, err := conn.Read(make([]byte, 1)); n != 0 || !errors.Is(err, io.EOF) && !errors.Is(err, syscall.ECONNRESET) {
		b.t.Errorf("%s got %d bytes, %v, want to be closed", who, n, err)
	}
}

// A second client takes over the device as soon as it sends data, or after 2 s if it stays silent. None of its
// data is lost. A client that only connects and closes does not take over.
func TestSecondClientTakesOver(t *testing.T) {
	onVirtualFixture(t, anyTCPPort, func(t *testing.T, b *virtualFixture) {
		first := b.connect()
		b.sendToDevice(first, "first")
		for range 20 {
			b.probe(0)
		}
		second := b.connect()
		exchange(t, first, b.stick, everyByte(1, 65536), everyByte(2, 65536), func() {})

		began := time.Now()
		b.sendToDevice(second, "second")
		b.isClosed("the first client", first)
		if took := time.Since(began); took > time.Second {
			t.Errorf("a sending client took over after %v, want at most 1s", took)
		}
		exchange(t, second, b.stick, everyByte(3, 65536), everyByte(4, 65536), func() {})

		began = time.Now()
		silent := b.connect()
		b.isClosed("the second client", second)
		if took := time.Since(began); took != 2*time.Second {
			t.Errorf("a silent client took over after %v, want 2s", took)
		}
		b.sendToDevice(silent, "third")
		exchange(t, silent, b.stick, []byte("to"), []byte("fro"), func() {})
		if s := b.attacher.Statuses()[0]; s.Gaps != 0 || s.Lost != 0 {
			t.Errorf("status = %+v, want no gaps or lost bytes", s)
		}
	})
}

// Port probes and browser requests to an idle listener must not take the device from a program that uses it
// through the Go client.
func TestProbeOfFreePort(t *testing.T) {
	onVirtualFixture(t, anyTCPPort, func(t *testing.T, b *virtualFixture) {
		user, err := b.client.OpenPort(t.Context(), "lab", client.PortOptions{})
		if err != nil {
			t.Fatal(err)
		}
		defer user.Close()

		for i := range 20 {
			b.probe(time.Duration(i) * 5 * time.Millisecond) // stay under 100 ms, after which a silent client opens the device
		}
		if _, err := io.WriteString(b.connect(), "GET / HTTP/1.1\r\n"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)

		if n := b.attacher.Browsers(); n != 1 {
			t.Errorf("%d browsers were refused, want 1", n)
		}
		b.bridge.Set(func() {
			if n := len(b.bridge.Streams); n != 1 {
				t.Errorf("the device was opened %d times, want once", n)
			}
		})
		b.sendToDevice(user, "still here")
	})
}

// A client writes during an outage, and then a second client takes over. The first client's pending data is
// dropped, and does not delay the second client.
func TestClientComesBackInOutage(t *testing.T) {
	b := newFixture(t, 0)
	address := b.listen("")
	before := b.dial(address)
	b.sendToDevice(before, "before")

	b.reach(false, true)
	if _, err := before.Write([]byte("in vain")); err != nil {
		t.Fatal(err)
	}
	wait.Until(b.t, "the session has the data", func() bool { return b.attacher.Statuses()[0].Sent == uint64(len("before"+"in vain")) })

	again := b.dial(address)
	if _, err := again.Write([]byte("again")); err != nil {
		t.Fatal(err)
	}
	b.isClosed("the client before", before)
	wait.Until(b.t, "the first client's data is dropped", func() bool { return b.attacher.Statuses()[0].Gaps == 1 })

	b.reach(true, false)
	if have, err := bridgetest.ReadExactly(b.stick, 5); err != nil || string(have) != "again" {
		t.Errorf("the device got %q, %v, want again", have, err)
	}
	exchange(t, again, b.stick, []byte("to"), []byte("fro"), func() {})
	if s := b.attacher.Statuses()[0]; s.Gaps != 1 || s.Lost < uint64(len("in vain")) {
		t.Errorf("status = %+v, want one gap that includes the first client's pending data", s)
	}

	b.reach(false, true)
	_ = again.Close()
	third := b.dial(address)
	if _, err := third.Write([]byte("third")); err != nil {
		t.Fatal(err)
	}
	b.reach(true, false)
	if have, err := bridgetest.ReadExactly(b.stick, 5); err != nil || string(have) != "third" {
		t.Errorf("after the previous client closed, the device got %q, %v, want third", have, err)
	}
}

// TestBusyOfListener: with busy "refuse" a second client is closed. With "wait" it gets the device
// later, unless it has closed by then.
func TestBusyOfListener(t *testing.T) {
	t.Run("refuse", func(t *testing.T) {
		b := newFixture(t, 0)
		address := b.listen(profile.BusyRefuse)
		first := b.dial(address)
		b.sendToDevice(first, "first")
		second := b.dial(address)
		b.isClosed("the second client", second)
		b.sendToDevice(first, "still first")
		_ = first.Close()
		b.sendToDevice(b.dial(address), "next")
	})

	t.Run("wait", func(t *testing.T) {
		spec := anyTCPPort
		spec.Busy = profile.BusyWait
		// Virtual time guarantees that the agent accepts the other clients while the first is still connected.
		onVirtualFixture(t, spec, func(t *testing.T, b *virtualFixture) {
			first := b.connect()
			b.sendToDevice(first, "first")

			left, second := b.connect(), b.connect()
			for conn, text := range map[net.Conn]string{left: "left", second: "second"} {
				if _, err := conn.Write([]byte(text)); err != nil {
					t.Fatal(err)
				}
			}
			synctest.Wait()
			_ = left.Close()

			exchange(t, first, b.stick, everyByte(1, 65536), everyByte(2, 65536), func() {})
			_ = first.Close()
			if have, err := bridgetest.ReadExactly(b.stick, 6); err != nil || string(have) != "second" {
				t.Errorf("the device got %q, %v, want second", have, err)
			}
		})
	})

	for _, spec := range []client.AttachmentSpec{
		{Device: "lab", TCP: "127.0.0.1:0", Busy: "stay"}, {Device: "lab", PTY: client.File{Link: "/x"}, Busy: profile.BusyWait},
	} {
		if _, err := attach.New(attach.Config{}).Attach(spec, attach.Requester{}); err == nil {
			t.Errorf("Attach(%+v) succeeded, want an error", spec)
		}
	}
}

// Data from a refused client does not count as a gap. The closed connection already tells the client, which may
// well retry every second.
func TestRefusedClientIsNoGap(t *testing.T) {
	b := newFixtureOf(t, 0, profile.Rule{Busy: profile.BusyRefuse})
	address := b.listen("")
	user, err := b.client.OpenPort(t.Context(), "lab", client.PortOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer user.Close()
	for range 3 {
		conn := b.dial(address)
		if _, err := conn.Write([]byte("in vain")); err != nil {
			t.Fatal(err)
		}
		b.isClosed("a client of a device in use", conn)
	}
	if s := b.attacher.Statuses()[0]; s.Gaps != 0 || s.Sent != 0 {
		t.Errorf("status = %+v, want no gaps and nothing sent", s)
	}
}

// HTTP and HTTPS requests, such as a web page can trigger in a browser, never reach the device and do not disturb
// a connected client.
//
// The test needs virtual time. In real time, a pause of the process can separate a browser's connect from its request.
// The browser then counts as a silent client, which takes over after 2 s.
func TestWebPage(t *testing.T) {
	for name, spec := range map[string]client.AttachmentSpec{"tcp": anyTCPPort, "rfc2217": {Device: "lab", RFC2217: anyTCPPort.TCP}} {
		t.Run(name, func(t *testing.T) {
			onVirtualFixture(t, spec, func(t *testing.T, b *virtualFixture) {
				b.browse()
				if all := b.publisher.Sessions(); len(all) != 0 {
					t.Errorf("sessions = %+v, want none", all)
				}

				client := b.connect()
				b.sendToDevice(client, "client")
				b.browse()
				b.sendToDevice(client, "still client")
				if n := b.attacher.Browsers(); n != 6 {
					t.Errorf("%d browsers were refused, want 6", n)
				}

				_ = client.Close()
				wait.InVirtualTime(t, virtualTimeout, "the session to end", func() bool { return len(b.publisher.Sessions()) == 0 })

				// A browser may connect long before it sends.
				early := b.connect()
				wait.InVirtualTime(t, time.Second, "the browser's session", func() bool { return len(b.publisher.Sessions()) == 1 })
				if _, err := io.WriteString(early, "GET / HTTP/1.1\r\nHost: x\r\n\r\n"); err != nil {
					t.Fatal(err)
				}
				if _, err := io.Copy(io.Discard, early); os.IsTimeout(err) {
					t.Error("a browser that connected early is not closed")
				}
				b.sendToDevice(b.connect(), "next")
			})
		})
	}
}

// browse sends three requests as a web page can, and checks that the agent closes each connection.
func (b *virtualFixture) browse() {
	b.t.Helper()
	browser := http.Client{Timeout: virtualTimeout, Transport: &http.Transport{
		DialContext:       func(context.Context, string, string) (net.Conn, error) { return b.listener.dial(b.t) },
		DisableKeepAlives: true,
		TLSClientConfig:   &tls.Config{InsecureSkipVerify: true},
	}}

	address := b.listener.Addr().String()
	for name, url := range map[string]string{
		"HTTP":        "http://" + address + "/",
		"HTTPS":       "https://" + address + "/",
		"a long path": "http://" + address + "/" + strings.Repeat("a", 1<<20),
	} {
		response, err := browser.Post(url, "text/plain", strings.NewReader("\x01\x03\x00\x15\xe9\nreboot\n"))
		if err == nil {
			_ = response.Body.Close()
			b.t.Errorf("POST with %s returned %s, want a closed connection", name, response.Status)
		}
		if os.IsTimeout(err) {
			b.t.Errorf("POST with %s timed out, want a closed connection", name)
		}
	}
	synctest.Wait()
}
