package publish_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/internal/protocol/rfc2217"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/registry"
)

// fakeGateway accepts the Publisher's gateway connections.
type fakeGateway struct {
	*bridgetest.Fixture
	mu     sync.Mutex
	answer func(ctx context.Context, far net.Conn) error // handles each new connection; nil simply accepts it
	conns  []net.Conn
}

// withGateway runs test with a gateway at address, published as "radio".
func withGateway(t *testing.T, address string, rule profile.Rule, answer func(context.Context, net.Conn) error, test func(*testing.T, *fakeGateway)) {
	synctest.Test(t, func(t *testing.T) {
		g := &fakeGateway{answer: answer}
		config := publish.Config{Ports: publish.Ports{Dial: g.dial}}
		if rule.Match.Path, rule.Name = address, "radio"; address != "" {
			config.Policy.Rules = []profile.Rule{rule}
		}
		g.Fixture = bridgetest.NewFixture(t, config)
		defer g.Close()
		g.pass(3 * time.Second)
		test(t, g)
	})
}

func (g *fakeGateway) dial(ctx context.Context, _, _ string) (net.Conn, error) {
	near, far := bridgetest.NewStreams(4096)
	g.mu.Lock()
	answer := g.answer
	g.conns = append(g.conns, far)
	g.mu.Unlock()
	if answer != nil {
		if err := answer(ctx, far); err != nil {
			return nil, err
		}
	}
	return near, nil
}

func (g *fakeGateway) pass(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

// latest returns the newest connection and the total number of dials.
func (g *fakeGateway) latest() (net.Conn, int) {
	synctest.Wait()
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.conns[len(g.conns)-1], len(g.conns)
}

// hangUp closes the current connection, and installs answer as the handler for later ones.
func (g *fakeGateway) hangUp(answer func(context.Context, net.Conn) error) {
	conn, _ := g.latest()
	g.setAnswer(answer)
	_ = conn.Close()
	synctest.Wait()
}

func (g *fakeGateway) setAnswer(answer func(context.Context, net.Conn) error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.answer = answer
}

func (g *fakeGateway) open() *client.Port {
	return g.OpenRaw(g.Consumer(1, time.Minute), "radio", session.TakeNormal).(*client.Port)
}

func (g *fakeGateway) problems() string { return strings.Join(g.Publisher.Problems(), "\n") }

func wantRead(t *testing.T, from io.Reader, want string) {
	t.Helper()
	if got, err := bridgetest.ReadExactly(from, len(want)); string(got) != want {
		t.Fatalf("read %.40q, %v; want %.40q", got, err, want)
	}
}

func TestGatewayIdleClose(t *testing.T) {
	withGateway(t, "tcp://esp:23", profile.Rule{}, nil, func(t *testing.T, g *fakeGateway) {
		app, noise := g.open(), bridgetest.Noise(1, 100_000)
		first, _ := g.latest()
		_, _ = app.Write(noise)
		wantRead(t, first, string(noise)) // the owner must not send any negotiation first

		_, _ = first.Write([]byte("last"))
		g.hangUp(nil)
		_, _ = app.Write([]byte("held"))
		if d := g.Device("radio"); d.State != registry.StateInUse || app.Status().Err != nil {
			t.Errorf("while reconnecting: device = %+v and error = %v, want in use and nil", d, app.Status().Err)
		}

		second, dials := g.latest()
		began := time.Now()
		wantRead(t, second, "held")
		_, _ = second.Write([]byte("next"))
		wantRead(t, app, "lastnext")
		if s := g.Only(); s.Gaps != 1 {
			t.Errorf("got %d gaps, want 1", s.Gaps)
		}
		if dials != 2 {
			t.Errorf("got %d dials, want 2", dials)
		}
		if took := time.Since(began); took > 100*time.Millisecond {
			t.Errorf("the exchange after the reconnect took %v, want at most 100ms", took)
		}
		if got := g.problems(); got != "" {
			t.Errorf("problems = %q, want none", got)
		}

		if _, err := g.Publisher.Replug("radio"); err != nil {
			t.Fatal(err)
		}
		if _, err := second.Read(make([]byte, 1)); err == nil {
			t.Error("replug has left the old connection open")
		}
		third, _ := g.latest()
		_, _ = app.Write([]byte("again"))
		wantRead(t, third, "again")
	})
}

func TestGatewayAway(t *testing.T) {
	full := func(after time.Duration, says string) func(context.Context, net.Conn) error {
		return func(_ context.Context, far net.Conn) error {
			_, _ = far.Write([]byte(says))
			time.AfterFunc(after, func() { _ = far.Close() })
			return nil
		}
	}

	for cause, answer := range map[string]func(context.Context, net.Conn) error{
		"the gateway refused the connection": func(context.Context, net.Conn) error { return syscall.ECONNREFUSED },
		"no route to the gateway":            func(context.Context, net.Conn) error { return syscall.EHOSTUNREACH },
		"no route to the gateway, or it is not responding": func(ctx context.Context, _ net.Conn) error {
			<-ctx.Done()
			return ctx.Err()
		},
		`the gateway accepted, then closed the connection (it said "Port already in use")`: full(0, "Port already in use\r\n"),
		"the gateway accepted, then closed the connection":                                 full(300*time.Millisecond, ""),
	} {
		t.Run(cause, func(t *testing.T) {
			withGateway(t, "tcp://esp:23", profile.Rule{Hold: time.Minute}, nil, func(t *testing.T, g *fakeGateway) {
				app := g.open()
				g.hangUp(answer)
				if g.pass(1900 * time.Millisecond); g.Device("radio").State != registry.StateInUse {
					t.Errorf("device after 1.9 s = %+v, want it still in use", g.Device("radio"))
				}

				g.pass(1100 * time.Millisecond)
				for range 20 {
					if d := g.Device("radio"); d.State != registry.StateAway || !strings.HasPrefix(g.problems(), "device radio at tcp://esp:23: "+cause+"; ") {
						t.Fatalf("device = %+v with problems %q, want away because %s", d, g.problems(), cause)
					}
					g.pass(time.Second)
				}

				g.setAnswer(nil)
				g.pass(10 * time.Second)
				conn, _ := g.latest()
				_, _ = conn.Write([]byte("back"))
				wantRead(t, app, "back") // a busy gateway's error message must not reach the program

				g.hangUp(answer)
				if _, err := app.Read(make([]byte, 1)); err == nil || !strings.Contains(err.Error(), "gateway") {
					t.Errorf("Read after the hold time = %v, want an error that mentions the gateway", err)
				}

				_ = app.Close()
				g.pass(10 * time.Minute)
				g.setAnswer(nil)
				if g.pass(10 * time.Second); g.Device("radio").State != registry.StateAvailable || g.problems() != "" {
					t.Errorf("device after the gateway returned = %+v with problems %q, want available and none", g.Device("radio"), g.problems())
				}
			})
		})
	}
}

func TestRawGatewayHasOnlyBytes(t *testing.T) {
	withGateway(t, "", profile.Rule{}, nil, func(t *testing.T, g *fakeGateway) {
		slow, _ := line.Parse("9600n81")
		if _, err := g.Publisher.Publish(g.Ctx, "tcp://esp:23", profile.Choice{Line: slow}); !errors.Is(err, client.Unsupported) {
			t.Errorf("Publish with line settings = %v, want Unsupported", err)
		}

		port, err := g.Publisher.Publish(g.Ctx, "socket://ESP:23", profile.Choice{Name: "radio"})
		if err != nil {
			t.Fatal(err)
		}
		if port.Device != "radio" || port.Why != "" {
			t.Fatalf("Publish = %+v, want the device radio and an empty Why", port)
		}
		if want := `- {connect: "tcp://esp:23", name: "radio"}`; port.Rule != want {
			t.Fatalf("rule = %s, want %s", port.Rule, want)
		}
		if _, err := g.Publisher.Publish(g.Ctx, "rfc2217://esp:23", profile.Choice{}); !errors.Is(err, client.Exists) {
			t.Errorf("Publish under a second scheme = %v, want Exists", err)
		}

		app := g.open()
		if err := app.SetLine(slow); err != nil {
			t.Errorf("SetLine = %v, want nil", err)
		}
		if d := g.Device("radio"); d.Line != "" || !strings.Contains(d.Detail, "9600n81 is not applied") {
			t.Errorf("device = %+v, want no line settings, and a detail that 9600n81 is not applied", d)
		}
		for _, err := range []error{app.SetDTR(false), g.Publisher.Signal(g.Ctx, "radio", []profile.Step{{Break: line.DriveOn}, {Break: line.DriveOff}})} {
			if err == nil || !strings.Contains(err.Error(), line.ErrNoSignals.Error()) {
				t.Errorf("setting DTR or a break = %v, want %v", err, line.ErrNoSignals)
			}
		}

		if _, err := g.Publisher.Unpublish(g.Ctx, "radio"); err != nil || len(g.Published()) > 0 {
			t.Errorf("Unpublish = %v with %v still published, want nil and nothing", err, g.Published())
		}
		conn, _ := g.latest()
		if got, _ := io.ReadAll(conn); len(got) > 0 {
			t.Errorf("the gateway got % x, want nothing", got)
		}

		g.setAnswer(func(context.Context, net.Conn) error { return syscall.ECONNREFUSED })
		if port, err := g.Publisher.Publish(g.Ctx, "tcp://esp:24", profile.Choice{Name: "radio"}); err != nil || port.Device != "radio" || !strings.Contains(port.Why, "refused") {
			t.Errorf("Publish of a closed port = %+v, %v, want the device radio with the reason \"refused\"", port, err)
		}
	})
}

// comPortServer is a fake RFC 2217 gateway that echoes data. It rejects mark parity, and rounds 115200 baud to
// 115384.
type comPortServer struct {
	mu      sync.Mutex
	machine *rfc2217.Machine
}

func (s *comPortServer) answer(_ context.Context, far net.Conn) error {
	m := rfc2217.New(rfc2217.Config{State: rfc2217.State{Outputs: line.ModemOutputs}, Modem: line.CTS, Grant: func(now, wanted rfc2217.State) rfc2217.State {
		if wanted.Line.Parity == line.ParityMark {
			return now
		}
		if wanted.Line.Baud == 115200 {
			wanted.Line.Baud = 115384
		}
		return wanted
	}})

	s.mu.Lock()
	defer s.mu.Unlock()
	s.machine = m

	go func() {
		for buf := make([]byte, 512); ; {
			n, err := far.Read(buf)
			if err != nil {
				return
			}
			var out []byte
			s.mu.Lock()
			for p := buf[:n]; len(p) > 0; {
				request, used := m.Next(p)
				out, p = m.AppendData(m.Output(out), request.Data), p[used:]
			}
			s.mu.Unlock()
			_, _ = far.Write(out)
		}
	}()
	return nil
}

func (s *comPortServer) state() rfc2217.State {
	synctest.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.machine.State()
}

func TestRFC2217Gateway(t *testing.T) {
	var server comPortServer
	ruled, _ := line.Parse("9600e71")
	withGateway(t, "rfc2217://nport:4001", profile.Rule{Line: ruled, RTS: line.DriveOff}, server.answer, func(t *testing.T, g *fakeGateway) {
		if got := server.state(); got != (rfc2217.State{Line: ruled, Outputs: line.DTR}) {
			t.Errorf("gateway state after connecting = %+v, want %v and only DTR", got, ruled)
		}

		app, noise := g.open(), append(bridgetest.Noise(2, 50_000), bytes.Repeat([]byte{0xff}, 9000)...)
		_, _ = app.Write(noise)
		wantRead(t, app, string(noise))

		fast, _ := line.Parse("57600n82")
		if err := errors.Join(app.SetLine(fast), app.SetDTR(false)); err != nil {
			t.Fatal(err)
		}
		g.hangUp(server.answer)
		g.pass(time.Second)
		if _, on := app.Modem(); server.state() != (rfc2217.State{Line: fast}) || on != line.CTS || g.problems() != "" {
			t.Errorf("after reconnecting: gateway state %+v, modem lines %v, problems %q; want %v without outputs, CTS and none", server.state(), on, g.problems(), fast)
		}

		mark, _ := line.Parse("57600m82")
		if err := app.SetLine(mark); err == nil || app.Line() != fast || !strings.Contains(g.problems(), "has set 57600n82 instead of 57600m82") {
			t.Errorf("SetLine with mark parity = %v, Line = %v, problems %q; want an error, %v and a problem", err, app.Line(), g.problems(), fast)
		}

		if _ = app.Close(); g.Device("radio").State != registry.StateAvailable || g.problems() != "" {
			t.Errorf("device after the close = %+v with problems %q, want available and none", g.Device("radio"), g.problems())
		}
	})
}

func TestRFC2217GatewayRoundsTheRate(t *testing.T) {
	var server comPortServer
	withGateway(t, "rfc2217://nport:4001", profile.Rule{}, server.answer, func(t *testing.T, g *fakeGateway) {
		app := g.open()
		for _, text := range []string{"9600n81", "115200e81"} {
			asked, _ := line.Parse(text)
			if err := app.SetLine(asked); err != nil || g.Device("radio").Line != text || g.problems() != "" {
				t.Errorf("SetLine = %v, settings %v, problems %q; want nil, %s and none", err, g.Device("radio").Line, g.problems(), text)
			}
		}
		if has := server.state().Line; has.Baud != 115384 || strings.Contains(g.Logs(), "not applied") {
			t.Errorf("gateway settings = %v, want 115384 baud and no \"not applied\" in the log", has)
		}
	})
}

// A DTR change that arrives while the owner is connecting to the gateway must still be applied.
func TestOutputsSetDuringAnOpen(t *testing.T) {
	var server comPortServer
	withGateway(t, "rfc2217://nport:4001", profile.Rule{}, server.answer, func(t *testing.T, g *fakeGateway) {
		peer := g.DialOwner(session.Open{Device: "radio"})
		g.hangUp(func(ctx context.Context, far net.Conn) error {
			peer.Control(session.Control{Kind: session.KindModem, Mask: uint64(line.DTR)})
			<-time.After(10 * time.Millisecond)
			return server.answer(ctx, far)
		})
		g.pass(time.Second)
		if _, dials := g.latest(); dials != 2 || server.state().Outputs != line.RTS {
			t.Errorf("got %d dials and the gateway state %+v, want 2 and only RTS", dials, server.state())
		}
	})
}

func TestRFC2217GatewayWithoutAnswers(t *testing.T) {
	for says, want := range map[string]string{
		"":             "is not responding to RFC 2217",
		"\xff\xfe\x2c": "refuses RFC 2217",
		"\xff\xfd\x2c": "", // esp-link accepts the option, but never confirms a setting
	} {
		answer := func(_ context.Context, far net.Conn) error { _, err := far.Write([]byte(says)); return err }
		withGateway(t, "rfc2217://esp:23", profile.Rule{}, answer, func(t *testing.T, g *fakeGateway) {
			app := g.open()
			conn, dials := g.latest()
			_, _ = conn.Write([]byte("data"))
			wantRead(t, app, "data")

			if got := g.problems(); !strings.Contains(got, want) || (got == "") != (want == "") || dials != 1 {
				t.Errorf("%q: problems %q after %d dials, want %q", says, got, dials, want)
			}
			if d := g.Device("radio"); want == "" && !strings.Contains(d.Detail, "has not confirmed") {
				t.Errorf("device = %+v, want a detail about unconfirmed settings", d)
			}
		})
	}
}
