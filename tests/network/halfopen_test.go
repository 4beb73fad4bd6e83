package network

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

// stickOnPort is a device with a TCP attachment on its owner, exposed to clients on other hosts.
type stickOnPort struct {
	*lab.TTY
	t       *testing.T
	address string
}

// dial connects to the attachment from a host.
func (s *stickOnPort) dial(from *lab.Host) *net.TCPConn {
	s.t.Helper()
	var conn net.Conn
	err := from.Do(func() (err error) {
		conn, err = net.DialTimeout("tcp", s.address, 5*time.Second)
		return err
	})
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { _ = conn.Close() })
	return conn.(*net.TCPConn)
}

// says writes text from a client, and checks that the device receives it within 5 s.
func (s *stickOnPort) says(who net.Conn, text string) {
	s.t.Helper()
	if _, err := io.WriteString(who, text); err != nil {
		s.t.Fatal(err)
	}
	_ = s.SetDeadline(time.Now().Add(5 * time.Second))
	have := make([]byte, len(text))
	if _, err := io.ReadFull(s, have); err != nil || string(have) != text {
		s.t.Fatalf("the device got %q, %v, want %q", have, err, text)
	}
}

// TestClientLost disconnects the host of several TCP clients without closing their connections. With "busy: kick",
// a new client must get the device immediately. With "busy: refuse", it must get it once the agent detects the
// loss after about 30 s, whether or not the device sends data. Healthy clients must stay connected, even if they
// are idle or not reading.
func TestClientLost(t *testing.T) {
	t.Parallel()
	network := lab.NewNetwork(t, "server", "lost", "well")
	server, lost, well := network.Host("server"), network.Host("lost"), network.Host("well")
	sticks := map[string]*stickOnPort{}
	var rules, attachments []lab.Settings
	for i, name := range []string{"kicked", "quiet", "talking", "idle", "unread"} {
		s := &stickOnPort{TTY: lab.NewTTY(t), t: t, address: fmt.Sprintf("%s:%d", server.Addr, 6640+i)}
		sticks[name] = s
		rules = append(rules, lab.Device(name, s.Path)["rules"].([]lab.Settings)...)
		busy := "refuse"
		if name == "kicked" {
			busy = "kick"
		}
		attachments = append(attachments, lab.Settings{"device": name, "tcp": s.address, "expose": true, "busy": busy})
	}

	agent := lab.StartAgent(t, server, "server", lab.NewSecret(t), lab.Settings{"devices": lab.Settings{"rules": rules}, "attachments": attachments})
	for name := range sticks {
		agent.WaitDevice(name)
	}

	clients := map[string]*net.TCPConn{}
	for name, s := range sticks {
		from := lost
		if name == "idle" || name == "unread" {
			from = well
		}
		clients[name] = s.dial(from)
		s.says(clients[name], "hello")
	}

	// Send enough to fill the buffers of a client that is not reading yet.
	flood := bytes.Repeat([]byte("0123456789abcdef"), 1<<12)
	if err := clients["unread"].SetReadBuffer(4096); err != nil {
		t.Fatal(err)
	}
	_ = sticks["unread"].SetDeadline(time.Now().Add(wait.Limit))
	flooded := make(chan error, 1)
	go func() {
		_, err := sticks["unread"].Write(flood)
		flooded <- err
	}()

	if out, err := lost.Command(t.Context(), "ip", "link", "set", "eth0", "down").CombinedOutput(); err != nil {
		t.Fatalf("take eth0 down: %v: %s", err, out)
	}
	began := time.Now()
	if _, err := io.WriteString(sticks["talking"], "news"); err != nil {
		t.Fatal(err)
	}

	sticks["kicked"].says(sticks["kicked"].dial(well), "another")
	t.Logf("another client has the device after %v", time.Since(began).Round(time.Millisecond))
	for _, name := range []string{"quiet", "talking"} {
		wait.Within(t, "the attachment to be ready", 40*time.Second, agent.CheckAttachment(sticks[name].address, client.AttachmentReady))
		t.Logf("%s: the loss is noticed after %v", name, time.Since(began).Round(time.Second))
		sticks[name].says(sticks[name].dial(well), "another")
	}

	lab.Pass(t, 45*time.Second-time.Since(began))
	sticks["idle"].says(clients["idle"], "still here")
	got := make([]byte, len(flood))
	_ = clients["unread"].SetDeadline(time.Now().Add(wait.Limit))
	if n, err := io.ReadFull(clients["unread"], got); err != nil || !bytes.Equal(got, flood) {
		t.Errorf("the slow reader got %d bytes, %v; want all %d unchanged", n, err, len(flood))
	}
	if err := <-flooded; err != nil {
		t.Error(err)
	}
}

// TestESPHomeClientLost disconnects the host of an ESPHome client while the device keeps sending, so that no keepalive
// runs. Another client must get the device after about 30 s.
func TestESPHomeClientLost(t *testing.T) {
	t.Parallel()
	network := lab.NewNetwork(t, "server", "lost", "well")
	server, lost, well := network.Host("server"), network.Host("lost"), network.Host("well")
	s := &stickOnPort{TTY: lab.NewTTY(t), t: t, address: fmt.Sprintf("%s:6060", server.Addr)}
	esphome := lab.Settings{"devices": []string{"meter"}, "key": "none", "mdns": false}
	agent := lab.StartAgent(t, server, "server", lab.NewSecret(t), lab.Settings{"devices": lab.Device("meter", s.Path), "esphome": esphome})
	wait.Until(t, "the offer", func() bool { return strings.Contains(agent.Log(), "device is offered to Home Assistant") })

	// opens sends a hello and a request for the port, and reports whether the response has the status 0.
	opens := func(from *lab.Host) bool {
		conn := s.dial(from)
		_ = conn.SetDeadline(time.Now().Add(wait.Limit))
		_, err := io.WriteString(conn, "\x00\x04\x01\x10\x01\x18\x12"+"\x00\x00\x90\x01")
		var got []byte
		for buf, n := make([]byte, 4096), 0; err == nil; got = append(got, buf[:n]...) {
			if _, response, ok := bytes.Cut(got, []byte("\x93\x01\x08\x00\x10\x00\x18")); ok && len(response) > 0 {
				if response[0] != 0 {
					_ = conn.Close()
				}
				return response[0] == 0
			}
			n, err = conn.Read(buf)
		}
		t.Fatalf("got %q and then %v, want a response to the request for the port", got, err)
		return false
	}
	if !opens(lost) || opens(well) {
		t.Fatal("want the first client to get the device, and the second to be refused")
	}

	if out, err := lost.Command(t.Context(), "ip", "link", "set", "eth0", "down").CombinedOutput(); err != nil {
		t.Fatalf("take eth0 down: %v: %s", err, out)
	}
	if _, err := io.WriteString(s, "news"); err != nil {
		t.Fatal(err)
	}
	wait.Within(t, "another client to get the device", 45*time.Second, func() error {
		if !opens(well) {
			return errors.New("it is refused")
		}
		return nil
	})
}
