package web

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coder/websocket"

	"github.com/serialspan/serialspan/bridge/capture"
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/control/controltest"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

const monitorAdminToken, monitorMetricsToken = "admin-0123456789abcdef", "metrics-0123456789abcdef"

// monitorFixture is a web server and a real device owner, connected by pipes so that they run in virtual time.
type monitorFixture struct {
	controltest.Agent
	t       *testing.T
	admin   admin
	device  client.Device
	offered string // name of the device that the agent claims to offer over ESPHome
	assist  string // assist state of the stick's attachment
	stick   net.Conn
	conns   chan net.Conn
	writers atomic.Int32 // number of additional writing sessions that Timeline reports
	isCut   atomic.Bool  // bytes for the owner are dropped

	mu       sync.Mutex
	received []byte // data that the stick has received
}

func (w *monitorFixture) key() string              { return w.device.Name + "@" + w.device.NodeID.String() }
func (w *monitorFixture) Devices() []client.Device { return []client.Device{w.device} }

func (w *monitorFixture) ESPHome() client.ESPHomeAnswer {
	return client.ESPHomeAnswer{Devices: []client.ESPHomeDevice{{Device: w.offered}}}
}

func (w *monitorFixture) Attachments() []client.Attachment {
	return []client.Attachment{{Device: "other", Assist: "on"}, {Device: "stick@garage", Assist: w.assist}}
}

func (w *monitorFixture) Resolve(name string) (client.Resolution, error) {
	if name != "stick@garage" {
		return client.Resolution{}, client.NotFound
	}
	return client.Resolution{Device: w.device}, nil
}

func (w *monitorFixture) Timeline(context.Context, string) (client.DeviceReport, error) {
	return client.DeviceReport{Sessions: append(make([]client.Session, 1+w.writers.Load()), client.Session{ReadOnly: true})}, nil
}

// Write records what the stick receives.
func (w *monitorFixture) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.received = append(w.received, p...)
	return len(p), nil
}

// want checks all that the stick has received, and the number of its sessions.
func (w *monitorFixture) want(received string, sessions int) {
	w.t.Helper()
	synctest.Wait()
	w.mu.Lock()
	defer w.mu.Unlock()
	if n := len(w.PortSessions()); string(w.received) != received || n != sessions {
		w.t.Fatalf("the stick received %q and has %d sessions, want %q and %d", w.received, n, received, sessions)
	}
}

type pipeListener chan net.Conn

func (l pipeListener) Addr() net.Addr { return &net.TCPAddr{} }
func (l pipeListener) Close() error   { close(l); return nil }

func (l pipeListener) Accept() (net.Conn, error) {
	if conn, ok := <-l; ok {
		return conn, nil
	}
	return nil, net.ErrClosed
}

// cutConn discards writes during an outage. After discarding one, it discards all later writes too.
type cutConn struct {
	net.Conn
	isCut    *atomic.Bool
	isBroken atomic.Bool
}

func (c *cutConn) Write(p []byte) (int, error) {
	if c.isCut.Load() || c.isBroken.Load() {
		c.isBroken.Store(true)
		return len(p), nil
	}
	return c.Conn.Write(p)
}

// inMonitorFixture runs test in virtual time. configure may be nil.
func inMonitorFixture(t *testing.T, configure func(*monitorFixture), test func(*testing.T, *monitorFixture)) {
	synctest.Test(t, func(t *testing.T) {
		port, stick := net.Pipe()
		defer stick.Close()
		w := &monitorFixture{t: t, stick: stick, conns: make(chan net.Conn), admin: admin{token: monitorAdminToken, signIns: new(SignIns)}}
		w.device = client.Device{Device: registry.Device{Name: "stick", Kind: "serial"}, NodeID: controltest.ID(2)}
		w.Open = func() io.ReadWriteCloser { return port }
		if configure != nil {
			configure(w)
		}

		go io.Copy(w, stick)
		sessions := w.Uses()
		defer w.Close()
		dial := sessions.Dial
		sessions.Dial = func(ctx context.Context, owner identity.NodeID) (net.Conn, error) {
			conn, err := dial(ctx, owner)
			return &cutConn{Conn: conn, isCut: &w.isCut}, err
		}
		w.admin.control = client.New(client.Config{Socket: "unused", Sessions: &sessions})

		m := &monitors{admin: &w.admin, agent: w, slots: make(chan struct{}, maxMonitors)}
		defer m.wait()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		config := Config{Agent: w, Token: monitorMetricsToken}
		server := http.Server{Handler: config.guard(http.HandlerFunc(m.serve)), BaseContext: func(net.Listener) context.Context { return ctx }}
		go server.Serve(pipeListener(w.conns))
		defer server.Close()

		test(t, w)
	})
}

// testTab simulates a browser tab that shows the monitor.
type testTab struct {
	t        *testing.T
	conn     *websocket.Conn
	messages chan tabMessage // all messages except events and heartbeats; closed when the connection ends
	err      error           // the error that ended the connection
	isFrozen atomic.Bool     // keep reading but stop acknowledging, like a frozen browser tab
	unacked  atomic.Uint32
	gaps     atomic.Int32
	inputs   atomic.Int32 // events that show what was sent to the device
}

func (w *monitorFixture) connect() *testTab {
	transport := &http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) {
		near, far := net.Pipe()
		w.conns <- far
		return near, nil
	}}
	conn, _, err := websocket.Dial(w.t.Context(), "ws://localhost/monitor", &websocket.DialOptions{
		HTTPClient: &http.Client{Transport: transport}, HTTPHeader: http.Header{"Authorization": {"Bearer " + monitorMetricsToken}},
	})
	if err != nil {
		w.t.Fatal(err)
	}
	tab := &testTab{t: w.t, conn: conn, messages: make(chan tabMessage, 1000)}
	conn.SetReadLimit(maxUnacked)
	go tab.read()
	return tab
}

func (w *monitorFixture) watch() *testTab {
	w.t.Helper()
	tab := w.connect()
	tab.ask(tabRequest{Token: monitorAdminToken, Device: w.key()}, "watching")
	return tab
}

func (w *monitorFixture) openProgram() *client.Port {
	w.t.Helper()
	port, err := w.admin.control.OpenPort(w.t.Context(), "stick", client.PortOptions{})
	if err != nil {
		w.t.Fatal(err)
	}
	return port
}

func (b *testTab) read() {
	defer close(b.messages)
	defer b.conn.CloseNow()
	for {
		var message tabMessage
		var text []byte
		if _, text, b.err = b.conn.Read(context.Background()); b.err != nil {
			return
		}
		if err := json.Unmarshal(text, &message); err != nil {
			b.t.Error(err)
		}

		if message.Kind == "gap" {
			b.gaps.Add(1)
		}
		if message.Kind == capture.ToDevice.String() {
			b.inputs.Add(1)
		}
		switch {
		case message.Type == "event":
			b.unacked.Add(uint32(len(text)))
		case message.Type != "heartbeat":
			b.messages <- message
		case !b.isFrozen.Load():
			go b.ask(tabRequest{Op: "ack", Bytes: b.unacked.Swap(0)})
		}
	}
}

// ask sends a request, and then calls expect.
func (b *testTab) ask(request tabRequest, types ...string) string {
	b.t.Helper()
	text, _ := json.Marshal(request)
	_ = b.conn.Write(context.Background(), websocket.MessageText, text) // expect notices a closed connection
	return b.expect(types...)
}

// expect waits for messages of the given types, in any order, and returns their combined texts. The type ""
// matches the end of the connection.
func (b *testTab) expect(types ...string) (texts string) {
	b.t.Helper()
	for len(types) > 0 {
		select {
		case message := <-b.messages:
			i := slices.Index(types, message.Type)
			if i < 0 {
				b.t.Fatalf("received the message %+v, want one of the types %q", message, types)
			}
			types, texts = slices.Delete(types, i, i+1), texts+message.Text
		case <-time.After(time.Hour):
			b.t.Fatalf("got nothing, want %q", types)
		}
	}
	return texts
}

func writeRequest(text string) tabRequest { return tabRequest{Op: "write", Data: []byte(text)} }

func TestMonitorNeedsAdminToken(t *testing.T) {
	inMonitorFixture(t, nil, func(t *testing.T, w *monitorFixture) {
		for _, token := range []string{"", monitorAdminToken + "0", monitorMetricsToken} {
			tab := w.connect()
			reason := tab.ask(tabRequest{Token: token, Device: w.key()}, "ended", "")
			if !strings.Contains(reason, "sign in again") || websocket.CloseStatus(tab.err) != statusForbidden {
				t.Errorf("token %q: closed with %q and %v, want a request to sign in again and statusForbidden", token, reason, tab.err)
			}
		}
		w.connect().ask(tabRequest{Token: monitorAdminToken, Device: w.key(), Data: make([]byte, maxSignIn)}, "")
		began := time.Now()
		w.connect().expect("")
		if waited := time.Since(began); waited != 10*time.Second {
			t.Errorf("an idle connection was closed after %v, want 10s", waited)
		}
		w.want("", 0)
	})
}

func TestMonitorIsOffByDefault(t *testing.T) {
	response := httptest.NewRecorder()
	m := monitors{admin: newAdmin(&Config{})}
	m.serve(response, httptest.NewRequest(http.MethodGet, "/monitor", nil))
	if response.Code != http.StatusForbidden {
		t.Errorf("status is %d, want 403: %s", response.Code, response.Body)
	}
}

func TestMonitorLimitsStreams(t *testing.T) {
	inMonitorFixture(t, nil, func(t *testing.T, w *monitorFixture) {
		extra := w.connect() // takes no slot until it signs in
		var last *testTab
		for range 16 {
			last = w.watch()
		}
		reason := extra.ask(tabRequest{Token: monitorAdminToken, Device: w.key()}, "interrupted", "")
		if !strings.Contains(reason, "too many") || websocket.CloseStatus(extra.err) != websocket.StatusTryAgainLater {
			t.Errorf("the extra tab was closed with %q and %v, want a message about too many monitors and StatusTryAgainLater", reason, extra.err)
		}
		last.conn.CloseNow()
		time.Sleep(time.Second)
		w.watch()
	})
}

func TestMonitorSends(t *testing.T) {
	inMonitorFixture(t, nil, func(t *testing.T, w *monitorFixture) {
		tab := w.watch()
		tab.ask(writeRequest("too early"), "failed")
		tab.ask(tabRequest{Op: "open"}, "opened", "done")
		long := strings.Repeat("\xff", maxChunk)
		tab.ask(writeRequest(long), "done")
		tab.ask(tabRequest{Op: "baud"}, "failed")
		tab.ask(tabRequest{Op: "baud", Baud: 1200}, "done")
		tab.ask(tabRequest{Op: "break"})
		tab.ask(writeRequest("during the break"), "failed", "done")
		if got := w.Opened()[0].Requests(); !slices.Contains(got, "1200n81") || !slices.Contains(got, "break") {
			t.Errorf("the port got the requests %q, want 1200n81 and break", got)
		}
		w.want(long, 2)
	})
}

// The web UI runs as the agent's user, who would see the input of a device on the same host.
func TestMonitorHidesInputWithAHistory(t *testing.T) {
	for history, want := range map[int]int32{0: 1, 8192: 0} {
		inMonitorFixture(t, func(w *monitorFixture) { w.History = history }, func(t *testing.T, w *monitorFixture) {
			tab, program := w.watch(), w.openProgram()
			defer program.Close()
			_, _ = program.Write([]byte("hunter2"))
			time.Sleep(time.Second)
			if got := tab.inputs.Load(); got != want {
				t.Errorf("with a history of %d bytes, the tab got %d writes, want %d", history, got, want)
			}
		})
	}
}

func TestMonitorRefusesToSend(t *testing.T) {
	for name, configure := range map[string]func(*monitorFixture){
		"zwave":           func(w *monitorFixture) { w.device.Kind = "zwave" },
		"zigbee":          func(w *monitorFixture) { w.device.Kind = "zigbee" },
		"thread":          func(w *monitorFixture) { w.device.Kind = "thread" },
		"misspelled kind": func(w *monitorFixture) { w.device.Kind = "Z-Wave" },
		"assist":          func(w *monitorFixture) { w.assist = "on" },
		"modbus":          func(w *monitorFixture) { w.device.Capabilities = []string{session.CapabilityModbus} },
		"modbus by kind":  func(w *monitorFixture) { w.device.Kind = "modbus" },
		"esphome by name": func(w *monitorFixture) { w.offered = "stick" },
		"esphome by host": func(w *monitorFixture) { w.offered = "stick@garage" },
	} {
		t.Run(name, func(t *testing.T) {
			inMonitorFixture(t, configure, func(t *testing.T, w *monitorFixture) {
				for _, device := range []string{w.key(), "stick", " " + w.key()} {
					tab := w.connect()
					tab.ask(tabRequest{Token: monitorAdminToken, Device: device}, "watching")
					for _, op := range []string{"open", "write", "keys", "break", "baud"} {
						tab.ask(tabRequest{Op: op, Shared: true, Data: []byte("x"), Baud: 1200}, "failed")
					}
				}
				w.want("", 3)
			})
		})
	}
}

func TestMonitorYieldsToPrograms(t *testing.T) {
	inMonitorFixture(t, nil, func(t *testing.T, w *monitorFixture) {
		tab := w.watch()
		tab.ask(tabRequest{Op: "open"}, "opened", "done")
		program := w.openProgram()
		tab.expect("released")
		tab.ask(tabRequest{Op: "open", Shared: true}, "failed")
		io.WriteString(program, "program")
		program.Close()
		time.Sleep(time.Minute)
		tab.ask(writeRequest("tab"), "failed")
		w.want("program", 1)
	})
}

func TestMonitorAsksBeforeSharing(t *testing.T) {
	inMonitorFixture(t, func(w *monitorFixture) { w.Share = true }, func(t *testing.T, w *monitorFixture) {
		tab := w.watch()
		tab.ask(tabRequest{Op: "open"}, "opened", "done")
		tab.ask(writeRequest("alone,"), "done")
		defer w.openProgram().Close()
		w.writers.Add(1)
		time.Sleep(time.Second)
		tab.ask(writeRequest("unconfirmed,"), "confirm", "released")
		tab.ask(tabRequest{Op: "open"}, "opened", "confirm", "released")
		tab.ask(tabRequest{Op: "open", Shared: true}, "opened", "done")
		tab.ask(writeRequest("confirmed"), "done")
		w.want("alone,confirmed", 3)
	})
}

// Input from the web UI is never retransmitted, although an ordinary session would resume after this outage and
// deliver it.
func TestMonitorNeverRepeatsInput(t *testing.T) {
	inMonitorFixture(t, nil, func(t *testing.T, w *monitorFixture) {
		tab := w.watch()
		tab.ask(tabRequest{Op: "open"}, "opened", "done")
		tab.ask(writeRequest("before,"), "done")
		w.isCut.Store(true)
		tab.ask(writeRequest("lost,"))
		tab.ask(writeRequest("queued,"), "failed")
		time.Sleep(time.Second)
		w.isCut.Store(false)
		tab.expect("failed", "released")
		time.Sleep(time.Minute)
		tab.ask(writeRequest("closed,"), "failed")
		tab.ask(tabRequest{Op: "open"}, "opened", "done")
		tab.ask(writeRequest("after"), "done")
		w.want("before,after", 2)
	})
}

func TestMonitorReleasesDevice(t *testing.T) {
	for _, test := range []struct {
		name     string
		act      func(*testTab)
		after    time.Duration
		sessions int
	}{
		{"button", func(b *testTab) { b.ask(tabRequest{Op: "release"}) }, 0, 1},
		{"idle", func(*testTab) {}, 5 * time.Minute, 1},
		{"closed tab", func(b *testTab) { b.conn.CloseNow() }, 0, 0},
		{"frozen tab", func(b *testTab) { b.isFrozen.Store(true) }, 20 * time.Second, 0},
	} {
		t.Run(test.name, func(t *testing.T) {
			inMonitorFixture(t, nil, func(t *testing.T, w *monitorFixture) {
				tab := w.watch()
				tab.ask(tabRequest{Op: "open"}, "opened", "done")
				time.Sleep(4 * time.Minute)
				tab.ask(writeRequest("x"), "done")

				test.act(tab)
				if test.after > 0 {
					time.Sleep(test.after - time.Second)
					w.want("x", 2)
				}
				time.Sleep(2 * time.Second)
				w.want("x", test.sessions)
			})
		})
	}
}

func TestMonitorBoundsStalledTab(t *testing.T) {
	inMonitorFixture(t, nil, func(t *testing.T, w *monitorFixture) {
		program, tab := w.openProgram(), w.watch()
		defer program.Close()

		tab.isFrozen.Store(true)
		flood := bytes.Repeat([]byte("0123456789"), 200_000)
		go w.stick.Write(flood)
		got := make([]byte, len(flood))
		if _, err := io.ReadFull(program, got); err != nil || !bytes.Equal(got, flood) {
			t.Fatalf("the program lost data: %v", err)
		}
		synctest.Wait()
		if n := tab.unacked.Load(); n < 200_000 || n > 256_000 {
			t.Errorf("%d bytes are unacknowledged, want 200,000 to 256,000", n)
		}

		tab.isFrozen.Store(false)
		time.Sleep(5 * time.Minute)
		io.WriteString(w.stick, "more")
		time.Sleep(time.Second)
		if tab.gaps.Load() == 0 {
			t.Error("the tab got no gap")
		}
	})
}

// FuzzMonitorMessages sends each input line as a WebSocket message. No sequence of messages may write to a radio
// stick, write without the admin token, or leak a session.
func FuzzMonitorMessages(f *testing.F) {
	const send = `{"op":"open","shared":true}` + "\n" + `{"op":"write","data":"aGk="}` + "\n"
	f.Add(send, true, true)
	f.Add(send, false, false)
	f.Add(send+`{"op":"baud","baud":4294967295}`+"\n"+`{"op":"break"}`+"\n"+`{"op":"release"}`, true, false)
	f.Add(`{"op":"terminal","size":{"cols":80,"rows":24},"data":"G1s2bg=="}`+"\n"+send+`{"op":"keys","data":"aGk=","waited":1}`, true, true)
	f.Add(`{"op":"ack","bytes":4294967295}`+"\nnull\n[", true, false)

	f.Fuzz(func(t *testing.T, script string, isSignedIn, isRadio bool) {
		kind := map[bool]string{true: "zwave", false: "serial"}[isRadio]
		inMonitorFixture(t, func(w *monitorFixture) { w.device.Kind = kind }, func(t *testing.T, w *monitorFixture) {
			tab := w.connect()
			if isSignedIn {
				tab.ask(tabRequest{Token: monitorAdminToken, Device: w.key()}, "watching")
			}
			for _, message := range strings.SplitN(script, "\n", 50) {
				_ = tab.conn.Write(t.Context(), websocket.MessageText, []byte(message)) // the agent may have hung up
				time.Sleep(200 * time.Millisecond)
			}

			tab.conn.CloseNow()
			time.Sleep(time.Minute)
			if isRadio || !isSignedIn {
				w.want("", 0)
			} else if left := w.PortSessions(); len(left) > 0 {
				t.Errorf("sessions are left: %v", left)
			}
		})
	})
}
