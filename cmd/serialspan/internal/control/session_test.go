package control_test

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/control"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/control/controltest"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/tests/wait"
)

var _ control.Agent = (*controltest.Agent)(nil)

// program is a raw session client, with which tests can send arbitrary frames.
type program struct {
	t    *testing.T
	conn net.Conn
	r    *bufio.Reader
}

// dial opens a session stream on the control socket, and fails the test if the upgrade is refused.
func dial(t *testing.T, socket, query string) *program {
	t.Helper()
	p := &program{t: t}
	var err error
	if p.conn, err = net.Dial("unix", socket); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { p.conn.Close() })
	p.conn.SetDeadline(time.Now().Add(wait.Limit))
	io.WriteString(p.conn, "POST /v1/sessions?"+query+" HTTP/1.1\r\nHost: agent\r\nConnection: Upgrade\r\nUpgrade: "+client.Upgrade+"\r\n\r\n")
	p.r = bufio.NewReader(p.conn)
	for _, want := range []int{http.StatusEarlyHints, http.StatusSwitchingProtocols} {
		if answer, err := http.ReadResponse(p.r, nil); err != nil || answer.StatusCode != want {
			t.Fatalf("read the upgrade response: got %+v, %v; want status %d", answer, err, want)
		}
	}
	return p
}

func (p *program) open(o session.Open) {
	p.t.Helper()
	o.Protocol, o.Device, o.Window, o.Kind = session.Protocol, "anything", session.DefaultWindow, "port"
	frame, err := session.AppendOpen(nil, o)
	if err != nil {
		p.t.Fatal(err)
	}
	p.conn.Write(frame)
}

// next reads the next frame, which is valid only until the following call.
func (p *program) next() session.Frame {
	p.t.Helper()
	for {
		have, _ := p.r.Peek(p.r.Buffered())
		f, size, err := session.Decode(have)
		if err != nil {
			p.t.Fatal(err)
		}
		if size > 0 {
			p.r.Discard(size)
			return f
		}
		if _, err := p.r.Peek(len(have) + 1); err != nil {
			p.t.Fatalf("read frame: %v", err)
		}
	}
}

func (p *program) accepted() session.Accept {
	p.t.Helper()
	accept, err := session.ParseAccept(p.next().Payload)
	if err != nil {
		p.t.Fatal(err)
	}
	return accept
}

// The session IDs that `serialspan sessions` shows to all users cannot be used to resume or replace another
// program's session.
func TestSessionOfAnother(t *testing.T) {
	agent := newAgent()
	agent.Share = true
	socket := serve(t, agent)
	port, err := client.New(client.Config{Socket: socket}).OpenPort(t.Context(), "garage-zwave", client.PortOptions{})
	if err != nil {
		t.Fatal(err)
	}
	wait.CloseIfHung(t, "the port", port)
	defer port.Close()

	var shown session.ID
	for shown = range agent.PortSessions() {
	}
	if own := port.Status().Session; own == shown {
		t.Errorf("the program's private session ID %v is also the public one", own)
	}

	thief := dial(t, socket, "device=garage-zwave")
	thief.open(session.Open{ID: shown, Resume: true})
	if accept := thief.accepted(); accept.Resumed {
		t.Error("the session was resumed with its public ID")
	}

	thief = dial(t, socket, "device=garage-zwave")
	thief.open(session.Open{ID: session.ID{1}, Replaces: []session.ID{shown}})
	thief.accepted()
	if all := agent.PortSessions(); len(all) != 2 || all[shown] != fmt.Sprint("user ", os.Getuid()) { // the attacker replaced only its own session
		t.Errorf("the sessions are %+v, want two, including %v", all, shown)
	}

	if _, err := port.Write([]byte("x")); err != nil {
		t.Error(err)
	}
	if _, err := io.ReadFull(port, make([]byte, 1)); err != nil {
		t.Error(err)
	}
	if lost := port.Losses(); lost.Gaps > 0 || port.Status().Resumed > 0 {
		t.Errorf("the original session lost %+v and resumed %d times, want it undisturbed", lost, port.Status().Resumed)
	}
}

// The client learns a device's kind through the control socket. It needs the kind to hang up a Zigbee program
// after a replug.
func TestProgramLearnsTheKind(t *testing.T) {
	agent := newAgent()
	defer agent.Close()
	want := use.Target{Owner: controltest.ID(2), Node: "garage", Device: "radio", Kind: "zigbee", Profile: "skyconnect"}
	config := control.Config{Agent: agent, Socket: filepath.Join(t.TempDir(), "agent.sock")}
	config.Observe = func(_ control.Caller, _ string, uses use.Config) use.Config {
		uses.Resolve = func(context.Context, string) (use.Target, error) { return want, nil }
		return uses
	}
	run(t, config)
	uses, leave := client.New(client.Config{Socket: config.Socket}).Attached("radio")
	defer leave()
	if got, err := uses.Resolve(t.Context(), "radio"); err != nil || got.Kind != want.Kind || got.Profile != want.Profile {
		t.Errorf("Resolve returned %+v, %v; want %+v", got, err, want)
	}
	if got, err := uses.Look(t.Context(), "garage-zwave"); err != nil || got.Kind != "zwave" || got.Owner.IsZero() {
		t.Errorf("Look returned %+v, %v; want the kind zwave and an owner", got, err)
	}
}

// A killed program releases its device, even in the middle of a frame.
func TestProgramKilled(t *testing.T) {
	agent := newAgent()
	agent.Hold = 2 * wait.Limit // rule out a release by the hold time
	p := dial(t, serve(t, agent), "device=garage-zwave")
	p.open(session.Open{ID: session.ID{1}})
	p.accepted()
	p.conn.Write([]byte{byte(session.TypeData), 1, 0, 0, 0})
	p.conn.Close()
	wait.Until(t, "the device is free", func() bool { return len(agent.PortSessions()) == 0 })
}

// TestSessionRefused checks that the server rejects invalid session requests.
func TestSessionRefused(t *testing.T) {
	agent := newAgent()
	t.Cleanup(agent.Close)
	socket := filepath.Join(t.TempDir(), "agent.sock")
	var requests atomic.Int64
	run(t, control.Config{Agent: agent, Socket: socket, Observe: func(_ control.Caller, _ string, uses use.Config) use.Config {
		requests.Add(1)
		return uses
	}})

	for _, test := range []struct {
		name, query string
		send        func(p *program)
	}{
		{"no OPEN", "device=x", func(p *program) { p.conn.Write([]byte{byte(session.TypePing), 0, 8, 1, 2, 3, 4, 5, 6, 7, 8}) }},
		{"no frame", "device=x", func(p *program) { p.conn.Write(bytes.Repeat([]byte{0xff}, 100)) }},
		{"a new session by the node of another", "device=x&node=" + controltest.ID(2).String(), func(p *program) { p.open(session.Open{ID: session.ID{1}}) }},
	} {
		p := dial(t, socket, test.query)
		test.send(p)
		if closed, err := session.ParseClose(p.next().Payload); err != nil || closed.Code != session.CodeProtocol {
			t.Errorf("%s: got the CLOSE %v, %v; want CodeProtocol", test.name, closed, err)
		}
	}

	agent.Refuse(client.Errorf(client.Busy, "say --take", "in use by attic"))
	requests.Store(0)
	if _, err := client.New(client.Config{Socket: socket}).OpenPort(t.Context(), "garage-zwave", client.PortOptions{}); !errors.Is(err, client.Busy) || err.Error() != `open "garage-zwave": in use by attic; say --take` {
		t.Errorf("OpenPort returned %v, want Busy with the agent's text and advice", err)
	}
	if n := requests.Load(); n != 1 {
		t.Errorf("the client sent %d requests, want no retry after a refusal", n)
	}
}

// A user can have at most eight streams that have not yet sent an OPEN.
func TestStreamsOfUser(t *testing.T) {
	agent := newAgent()
	socket := serve(t, agent)
	var silent []*program
	for range 9 {
		silent = append(silent, dial(t, socket, "device=x"))
	}

	// Any of the streams may be counted last. The agent closes that one, and responds to an OPEN on the others.
	responded := make(chan bool, len(silent))
	for _, p := range silent {
		go func() {
			_, err := p.r.Peek(1)
			responded <- err == nil
		}()
	}
	if <-responded {
		t.Fatal("a stream got a frame before its OPEN")
	}

	for i, p := range silent {
		p.open(session.Open{ID: session.ID{byte(i + 1)}})
	}
	for range 8 {
		if !<-responded {
			t.Fatal("more than 1 of 9 streams without an OPEN were refused")
		}
	}
}

// unreadConn accepts writes that the other end never reads.
type unreadConn struct{ net.Conn }

func (unreadConn) Write(b []byte) (int, error) { return len(b), nil }

// After a pause of the agent, its timeout can expire before it reads an OPEN that the program has sent in time. The
// program must still open its device.
func TestOpenTimeoutIsRetried(t *testing.T) {
	socket := serve(t, newAgent())
	sessions, leave := client.New(client.Config{Socket: socket}).Attached("garage-zwave")
	defer leave()

	dial := sessions.Dial
	var first sync.Once
	sessions.Dial = func(ctx context.Context, owner identity.NodeID) (net.Conn, error) {
		conn, err := dial(ctx, owner)
		if err == nil {
			first.Do(func() { conn = unreadConn{conn} })
		}
		return conn, err
	}

	port, err := client.New(client.Config{Socket: socket, Sessions: &sessions}).OpenPort(t.Context(), "garage-zwave", client.PortOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer port.Close()
	wait.CloseIfHung(t, "the port", port)

	if _, err := port.Write([]byte("x")); err != nil {
		t.Fatal(err)
	}
	echo := make([]byte, 1)
	if _, err := io.ReadFull(port, echo); err != nil || echo[0] != 'x' {
		t.Errorf("got the echo %q and the error %v, want x", echo, err)
	}
}

// A session survives restarts of the control server without losing data.
func TestAgentRestarts(t *testing.T) {
	agent := newAgent()
	defer agent.Close()
	socket := filepath.Join(t.TempDir(), "agent.sock")
	config := control.Config{Agent: agent, Socket: socket}
	stop := run(t, config)
	port, err := client.New(client.Config{Socket: socket}).OpenPort(t.Context(), "garage-zwave", client.PortOptions{})
	if err != nil {
		t.Fatal(err)
	}
	wait.CloseIfHung(t, "the port", port)
	defer port.Close()

	sent := make([]byte, 1<<20)
	rand.NewChaCha8([32]byte{1}).Read(sent)
	var writing sync.WaitGroup
	writing.Go(func() {
		if _, err := port.Write(sent); err != nil {
			t.Error(err)
		}
	})

	have := make([]byte, len(sent))
	for i := range 4 {
		if i > 0 {
			if err := stop(); err != nil {
				t.Fatal(err)
			}
			stop = run(t, config)
			// Wait explicitly, because the next read may be served entirely from the port's buffer.
			wait.Until(t, "the session is resumed", func() bool { return port.Status().Resumed == i })
		}
		quarter := have[i*len(have)/4 : (i+1)*len(have)/4]
		if _, err := io.ReadFull(port, quarter); err != nil {
			t.Fatal(err)
		}
	}

	writing.Wait()
	if s := port.Status(); !bytes.Equal(have, sent) || s.Resumed != 3 || port.Losses().Gaps > 0 {
		t.Errorf("echo intact = %v, %d resumes, losses %+v; want true, 3 and no gaps", bytes.Equal(have, sent), s.Resumed, port.Losses())
	}
}

// A program resumes as soon as its agent is back, even after waiting for several seconds.
//
// Only the program runs in the synctest bubble. Virtual time does not advance during socket I/O, so the test
// measures only the retry delays.
func TestAgentBack(t *testing.T) {
	agent := newAgent()
	defer agent.Close()
	dir := t.TempDir()
	socket, next := filepath.Join(dir, "agent.sock"), filepath.Join(dir, "next.sock")
	stop := run(t, control.Config{Agent: agent, Socket: socket})
	run(t, control.Config{Agent: agent, Socket: next})

	synctest.Test(t, func(t *testing.T) {
		port, err := client.New(client.Config{Socket: socket}).OpenPort(t.Context(), "garage-zwave", client.PortOptions{})
		if err != nil {
			t.Fatal(err)
		}
		defer port.Close()

		if err := stop(); err != nil {
			t.Fatal(err)
		}
		time.Sleep(4 * time.Second) // the normal back-off would have reached 1 to 2 s by now
		if err := os.Link(next, socket); err != nil {
			t.Fatal(err)
		}

		back := time.Now()
		if _, err := port.Write([]byte("x")); err != nil {
			t.Fatal(err)
		}
		if _, err := io.ReadFull(port, make([]byte, 1)); err != nil {
			t.Fatal(err)
		}
		if took := time.Since(back); took > 200*time.Millisecond { // one retry interval for a missing agent
			t.Errorf("the program resumed after %v, want at most 200ms", took)
		}
	})
}

// The context passed to OpenPort applies only to the open. Cancelling it later does not affect the port.
func TestOpenContext(t *testing.T) {
	c := client.New(client.Config{Socket: serve(t, newAgent())})
	ctx, cancel := context.WithCancel(t.Context())
	port, err := c.OpenPort(ctx, "garage-zwave", client.PortOptions{})
	if err != nil {
		t.Fatal(err)
	}
	wait.CloseIfHung(t, "the port", port)
	defer port.Close()
	cancel()
	if _, err := port.Write([]byte("x")); err != nil {
		t.Error(err)
	}
	if _, err := io.ReadFull(port, make([]byte, 1)); err != nil {
		t.Error(err)
	}
	if _, err := c.OpenPort(ctx, "garage-zwave", client.PortOptions{}); !errors.Is(err, context.Canceled) {
		t.Errorf("OpenPort with a cancelled context returned %v, want context.Canceled", err)
	}
}
