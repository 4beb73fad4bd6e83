package publish_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/internal/protocol/modbus"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/session"
)

// modbusServer is a fake gateway that calls react for each request.
type modbusServer struct {
	react func(conn net.Conn, age time.Duration, p []byte) // age is the time since the connection was opened
	mu    sync.Mutex
	got   [][]byte
}

func (s *modbusServer) accept(_ context.Context, conn net.Conn) error {
	began := time.Now()
	go func() {
		for {
			p := make([]byte, 512)
			n, err := conn.Read(p)
			if err != nil {
				return
			}
			s.mu.Lock()
			s.got = append(s.got, p[:n])
			s.mu.Unlock()
			s.react(conn, time.Since(began), p[:n])
		}
	}()
	return nil
}

func (s *modbusServer) requests() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.got)
}

func readRegister(unit, address byte) []byte { return modbus.Seal([]byte{unit, 3, 0, address, 0, 1}) }
func registerValue(unit, value byte) []byte  { return modbus.Seal([]byte{unit, 3, 2, 0, value}) }

// answerTCP responds to a Modbus TCP request after a delay. Each register's value is its address.
func answerTCP(conn net.Conn, p []byte, after time.Duration) {
	number, answer, _, _ := modbus.ParseTCP(p)
	if answer[1] == 3 {
		answer = registerValue(answer[0], answer[3])
	}
	time.AfterFunc(after, func() { _, _ = conn.Write(modbus.TCP(number, answer)) })
}

func answersAtOnce(conn net.Conn, _ time.Duration, p []byte) { answerTCP(conn, p, 0) }

// program opens the device for a program that speaks Modbus RTU.
func (g *fakeGateway) program() *client.Port {
	g.T.Helper()
	p, err := g.Consumer(1, time.Minute).Open("radio", client.PortOptions{})
	if err != nil {
		g.T.Fatal(err)
	}
	_ = p.SetReadTimeout(0)
	return p
}

// ask sends a request, waits, and returns whatever the program has received.
func (g *fakeGateway) ask(program io.ReadWriter, request []byte, wait time.Duration) []byte {
	_, _ = program.Write(request)
	g.pass(wait)
	got := make([]byte, 512)
	n, _ := program.Read(got)
	return got[:n]
}

func (g *fakeGateway) wantValue(program io.ReadWriter, unit, address byte, wait time.Duration) {
	g.T.Helper()
	if got, want := g.ask(program, readRegister(unit, address), wait), registerValue(unit, address); !bytes.Equal(got, want) {
		g.T.Fatalf("the program got % x, want % x", got, want)
	}
}

const soon = 50 * time.Millisecond

func TestModbusServer(t *testing.T) {
	server := &modbusServer{react: answersAtOnce}
	withGateway(t, "", profile.Rule{}, server.accept, func(t *testing.T, g *fakeGateway) {
		slow, _ := line.Parse("9600e71")
		if _, err := g.Publisher.Publish(g.Ctx, "modbus://inverter", profile.Choice{Line: slow}); !errors.Is(err, client.Unsupported) {
			t.Errorf("Publish with line settings = %v, want Unsupported", err)
		}
		port, err := g.Publisher.Publish(g.Ctx, "modbus://inverter", profile.Choice{Name: "radio"})
		if err != nil || port.Why != "" || port.Rule != `- {connect: "modbus://inverter:502", name: "radio"}` {
			t.Fatalf("Publish = %+v, %v, want a working port with a rule for modbus://inverter:502", port, err)
		}
		if _, err := g.Publisher.Publish(g.Ctx, "tcp://inverter:502", profile.Choice{}); !errors.Is(err, client.Exists) {
			t.Errorf("Publish under a second scheme = %v, want Exists", err)
		}

		program, reader := g.program(), g.DialOwner(session.Open{Device: "radio", ReadOnly: true})
		var read []byte
		if err := program.SetLine(slow); err != nil {
			t.Errorf("SetLine = %v, want nil", err)
		}

		for i, unit := range []byte{0, 1, 255} {
			g.wantValue(program, unit, 7, soon)
			write := modbus.Seal([]byte{unit, 6, 0, 1, 0, 2})
			if got := g.ask(program, write, soon); !bytes.Equal(got, write) {
				t.Errorf("response to a write to unit %d = % x, want % x", unit, got, write)
			}
			reader.Request(uint64(2*i+1), write)
			reader.Request(uint64(2*i+2), readRegister(unit, 8))
			g.pass(soon)
			read = slices.Concat(read, modbus.Exception(write, modbus.IllegalFunction), registerValue(unit, 8))
		}
		var got []byte
		for _, answer := range reader.Told(session.KindAnswer) {
			got = append(got, answer.Frame...)
		}
		if !bytes.Equal(got, read) {
			t.Errorf("with read_only: % x, want % x", got, read)
		}
		reader.Close()

		g.pass(time.Minute)
		d, units := g.Device("radio"), g.Publisher.ModbusUnits()
		if d.Line != "" || d.RuleLine != "" {
			t.Errorf("Line, RuleLine = %q, %q, want both empty", d.Line, d.RuleLine)
		}
		if strings.Join(d.Capabilities, " ") != session.CapabilityModbus {
			t.Errorf("capabilities = %q, want only %s", d.Capabilities, session.CapabilityModbus)
		}
		if got := g.problems(); got != "" {
			t.Errorf("problems = %q, want none", got)
		}
		if _, dials := g.latest(); dials != 1 {
			t.Errorf("got %d dials, want 1", dials)
		}
		if n := server.requests(); n != 9 {
			t.Errorf("the server got %d requests, want 9", n)
		}
		if len(units) != 3 || units[0].Answers != 3 || units[2].Answers != 3 {
			t.Errorf("units = %+v, want three, with 3 responses each from the first and the last", units)
		}
	})
}

// A late response arrives while the next request is pending. It must not be mistaken for that request's response,
// although it has the same size.
func TestModbusServerAnswersLate(t *testing.T) {
	server := &modbusServer{react: func(conn net.Conn, _ time.Duration, p []byte) {
		answerTCP(conn, p, map[byte]time.Duration{1: 10300 * time.Millisecond, 2: 400 * time.Millisecond}[p[9]])
	}}

	withGateway(t, "modbus://inverter:502", profile.Rule{}, server.accept, func(t *testing.T, g *fakeGateway) {
		first, second := g.program(), g.program()
		g.wantValue(first, 1, 0, soon)
		g.ask(first, readRegister(1, 1), 9900*time.Millisecond)
		if g.ask(second, readRegister(1, 2), 90*time.Millisecond); server.requests() != 2 {
			t.Errorf("the server got %d requests before the slow one timed out, want 2", server.requests())
		}
		if got := g.ask(second, nil, 420*time.Millisecond); !bytes.Equal(got, registerValue(1, 2)) {
			t.Errorf("response to the next read = % x, want % x", got, registerValue(1, 2))
		}

		if got, u := g.ask(first, nil, 0), g.Publisher.ModbusUnits()[0]; len(got) > 0 || u.Timeouts != 1 || u.Late != 1 {
			t.Errorf("the first program got % x with the counts %+v, want nothing, one timeout and one late response", got, u)
		}
		if !strings.Contains(g.problems(), "it responded after 10.3s, but the timeout is 10s") {
			t.Errorf("problems = %q, want one about the response after 10.3s", g.problems())
		}
	})
}

func TestModbusServerConnectPause(t *testing.T) {
	server := &modbusServer{react: func(conn net.Conn, age time.Duration, p []byte) {
		if age < 4*time.Second {
			t.Errorf("a request arrived %v after connecting, want at least 4s", age)
		}
		answerTCP(conn, p, 0)
	}}

	rule := profile.Rule{Modbus: profile.Modbus{ConnectPause: 4 * time.Second}}
	withGateway(t, "modbus://inverter:502", rule, server.accept, func(t *testing.T, g *fakeGateway) {
		program := g.program()
		g.pass(500 * time.Millisecond) // 3.5 s after the connect
		g.wantValue(program, 1, 1, 700*time.Millisecond)

		g.hangUp(server.accept)
		write := modbus.Seal([]byte{1, 6, 0, 1, 0, 2})
		if got := g.ask(program, write, time.Minute); len(got) > 0 || server.requests() != 1 {
			t.Errorf("a write during the pause got % x and the server has %d requests, want nothing and 1", got, server.requests())
		}

		g.hangUp(server.accept)
		g.pass(5 * time.Second)
		g.wantValue(program, 1, 2, soon) // the pause has already elapsed while idle
	})
}

// The agent reconnects when a server closes the connection during a request, and when it stops responding on an
// open connection.
func TestModbusServerLosesItsConnection(t *testing.T) {
	var deaf net.Conn
	var mu sync.Mutex
	server := &modbusServer{react: func(conn net.Conn, _ time.Duration, p []byte) {
		mu.Lock()
		defer mu.Unlock()
		switch address := p[9]; {
		case address == 100:
			_ = conn.Close()
		case address == 101, conn == deaf:
			deaf = conn
		default:
			answerTCP(conn, p, 0)
		}
	}}

	withGateway(t, "modbus://inverter:502", profile.Rule{}, server.accept, func(t *testing.T, g *fakeGateway) {
		program := g.program()
		wantDials := func(want int) {
			t.Helper()
			if _, dials := g.latest(); dials != want {
				t.Fatalf("%d dials, want %d", dials, want)
			}
		}

		g.wantValue(program, 1, 1, soon)
		g.pass(time.Second)
		g.ask(program, readRegister(1, 100), time.Second) // the agent retries this read once
		g.wantValue(program, 1, 2, 5*soon)                // must not wait for the previous request's timeout
		wantDials(3)

		g.ask(program, readRegister(1, 101), 11*time.Second)
		wantDials(3)
		g.ask(program, readRegister(1, 3), 11*time.Second)
		g.wantValue(program, 1, 4, 5*soon)
		wantDials(5) // one reconnect for the silence, and one because two unanswered requests make a response ambiguous

		for range 20 { // a silent server is reconnected every 20 s
			g.ask(program, readRegister(1, 101), 11*time.Second)
		}
		wantDials(15)
		g.pass(time.Hour) // no reconnects without requests
		wantDials(15)
	})
}

// TestModbusServerRefusesTheRedial: after two unanswered reads the agent reconnects, and the server refuses that
// for 5 s. The program keeps its session, and a write from that time is never sent.
func TestModbusServerRefusesTheRedial(t *testing.T) {
	server := &modbusServer{react: func(conn net.Conn, _ time.Duration, p []byte) {
		if p[7] != 3 {
			t.Errorf("the server got % x, want only reads", p)
		}
		if p[9] < 100 {
			answerTCP(conn, p, 0)
		}
	}}

	withGateway(t, "modbus://inverter:502", profile.Rule{}, server.accept, func(t *testing.T, g *fakeGateway) {
		program := g.program()
		g.wantValue(program, 1, 1, soon)
		before := g.Publisher.Sessions()[0].ID

		g.ask(program, readRegister(1, 100), time.Second)
		g.ask(program, readRegister(1, 101), 11*time.Second)
		g.setAnswer(func(context.Context, net.Conn) error { return syscall.ECONNREFUSED })
		if got := g.ask(program, readRegister(1, 2), time.Second); len(got) > 0 {
			t.Fatalf("the old connection still delivers % x", got)
		}
		g.ask(program, modbus.Seal([]byte{1, 6, 0, 1, 0, 2}), 4*time.Second)

		g.setAnswer(server.accept)
		g.pass(6 * time.Second)
		_, dials := g.latest()
		for address := range byte(50) {
			g.wantValue(program, 1, address, time.Second)
		}
		if _, now := g.latest(); now != dials || g.Publisher.Sessions()[0].ID != before || g.problems() != "" {
			t.Errorf("got %d more dials, sessions %+v and problems %q; want no dials, the same session and no problems", now-dials, g.Publisher.Sessions(), g.problems())
		}
	})
}

// After a rename, the device sends no request while a response to one from before the rename may still arrive.
func TestModbusServerIsRenamed(t *testing.T) {
	server := &modbusServer{react: func(net.Conn, time.Duration, []byte) {}}
	withGateway(t, "modbus://inverter:502", profile.Rule{}, server.accept, func(t *testing.T, g *fakeGateway) {
		g.ask(g.program(), readRegister(1, 0), time.Second)
		g.Publisher.Update(profile.Policy{Rules: []profile.Rule{{Match: profile.Match{Path: "modbus://inverter:502"}, Name: "roof"}}})
		g.pass(20 * time.Second)
		program := g.DialOwner(session.Open{Device: "roof"})
		defer program.Close()
		program.Request(1, readRegister(1, 1))
		// Only the last request is late enough to reach the server. Until then, the old response could still arrive.
		for i, wait := range []time.Duration{9 * time.Second, 2 * time.Second} {
			g.pass(wait)
			program.Request(uint64(2+i), readRegister(1, 1))
			if g.pass(100 * time.Millisecond); server.requests() != 1+i {
				t.Errorf("the server has %d requests, want %d", server.requests(), 1+i)
			}
		}
	})
}

// A server that closes connections causes no gaps. It is reported as a problem only once a request is lost.
func TestModbusServerThatCloses(t *testing.T) {
	server := &modbusServer{react: func(conn net.Conn, age time.Duration, p []byte) {
		if age > time.Second || p[7] == 6 {
			_ = conn.Close()
		} else {
			answerTCP(conn, p, 0)
		}
	}}

	withGateway(t, "modbus://inverter:502", profile.Rule{}, server.accept, func(t *testing.T, g *fakeGateway) {
		program, other := g.program(), g.DialOwner(session.Open{Device: "radio", Modbus: true})
		defer other.Close()
		for i := range byte(30) {
			g.wantValue(program, 1, i, 400*time.Millisecond)
		}
		gaps := append(other.Told(session.KindGap), other.Told(session.KindLoss)...)
		if _, dials := g.latest(); dials < 8 || len(gaps) > 0 || g.problems() != "" {
			t.Errorf("got %d dials, gaps %+v and problems %q; want at least 8 dials, no gaps and no problems", dials, gaps, g.problems())
		}

		g.pass(200 * time.Millisecond)
		g.ask(program, modbus.Seal([]byte{1, 6, 0, 1, 0, 2}), time.Second)
		if !strings.Contains(g.problems(), "keeps closing") {
			t.Errorf("problems after a lost write = %q, want \"keeps closing\"", g.problems())
		}
	})
}

// A response from the wrong unit is dropped. The only problem reported quotes that response and names the unit.
func TestModbusServerResponseFromWrongUnit(t *testing.T) {
	server := &modbusServer{react: func(conn net.Conn, _ time.Duration, _ []byte) { _, _ = conn.Write(modbus.TCP(0, registerValue(7, 42))) }}
	withGateway(t, "modbus://inverter:502", profile.Rule{}, server.accept, func(t *testing.T, g *fakeGateway) {
		program := g.program()
		for range 12 {
			if got := g.ask(program, readRegister(1, 0), 11*time.Second); len(got) > 0 {
				t.Fatalf("the program got % x, want nothing", got)
			}
		}
		if got := g.problems(); !strings.Contains(got, `"00 00 00 00 00 05 07 03 02 00 2a"`) || !strings.Contains(got, "has the address of unit 7") || strings.Contains(got, "\n") {
			t.Errorf("problems = %q, want only one that quotes the response from unit 7", got)
		}
	})
}

// A gateway stops reading while a write is pending. After a short stall the write is delivered. After a long one,
// the connection is replaced and the write is never sent.
func TestModbusWriteThatWaitsInTheSocket(t *testing.T) {
	for _, address := range []string{"modbus://inverter:502", "tcp://inverter:502"} {
		for stall, isSent := range map[time.Duration]bool{800 * time.Millisecond: true, time.Second: false} {
			withGateway(t, address, profile.Rule{Protocol: profile.ProtocolModbus}, nil, func(t *testing.T, g *fakeGateway) {
				program, write := g.program(), modbus.Seal([]byte{1, 6, 0, 1, 0, 2})
				conn, _ := g.latest()
				socket := conn.(*bridgetest.Stream).In

				full, _ := socket.Write(make([]byte, 4096))
				g.ask(program, write, stall)
				_, _ = bridgetest.ReadExactly(socket, full)
				g.pass(5 * time.Second)

				got, _ := bridgetest.ReadExactly(socket, socket.Len())
				latest, _ := g.latest()
				if bytes.Contains(got, write[:6]) != isSent || (latest == conn) != isSent {
					t.Errorf("%s, after a stall of %v: the gateway got % x, connection kept: %t; want delivered and kept: %t", address, stall, got, latest == conn, isSent)
				}
				if n := latest.(*bridgetest.Stream).In.Len(); n > 0 {
					t.Errorf("%s, after a stall of %v: %d bytes were sent again", address, stall, n)
				}
			})
		}
	}
}

func TestGatewayInTheWrongModbusMode(t *testing.T) {
	says := func(answer []byte) func(net.Conn, time.Duration, []byte) {
		return func(conn net.Conn, _ time.Duration, _ []byte) { _, _ = conn.Write(answer) }
	}
	closes := func(conn net.Conn, _ time.Duration, _ []byte) { _ = conn.Close() }
	const toTCP, toRTU = `set connect: "modbus://gw:`, `set connect: "tcp://gw:4196" and protocol: modbus`

	for _, test := range []struct {
		address     string
		react       func(net.Conn, time.Duration, []byte)
		requests    int
		cause, next string
	}{
		{"tcp://gw:4196", says([]byte{1, 3, 0, 0, 0, 3, 0xc4, 0x8b, 1}), 1, "responds with Modbus TCP", toTCP},
		{"tcp://gw:4196", closes, 3, "closes the connection on every Modbus RTU request", toTCP},
		{"tcp://gw:4196", closes, 12, "closes the connection on every Modbus RTU request", toTCP},
		{"tcp://gw:502", says(nil), 3, "502 is the Modbus TCP port", toTCP},
		{"tcp://gw:4196", says(nil), 10, "no unit has responded to", "use modbus://"},
		{"tcp://gw:502", says(registerValue(1, 0)), 12, "", ""},
		{"modbus://gw:4196", says(registerValue(1, 0)), 1, "sends Modbus RTU", toRTU},
		{"modbus://gw:4196", says(nil), 2, "not responded to any of 2 Modbus TCP requests", toRTU},
		{"modbus://gw:4196", answersAtOnce, 12, "", ""},
	} {
		server := &modbusServer{react: test.react}
		withGateway(t, test.address, profile.Rule{Protocol: profile.ProtocolModbus}, server.accept, func(t *testing.T, g *fakeGateway) {
			program, wait := g.program(), 1500*time.Millisecond
			if profile.IsModbusTCP(test.address) {
				wait = 11 * time.Second
			}
			for range test.requests {
				g.ask(program, readRegister(1, 0), wait)
			}

			got := g.problems()
			if !strings.Contains(got, test.cause) || !strings.Contains(got, test.next) {
				t.Errorf("%s after %d requests: problems = %q, want %q and %q", test.address, test.requests, got, test.cause, test.next)
			}
			if strings.Contains(got, "\n") {
				t.Errorf("%s after %d requests: problems = %q, want at most one", test.address, test.requests, got)
			}
			if (got == "") != (test.cause == "") {
				t.Errorf("%s after %d requests: problems = %q, want a problem: %v", test.address, test.requests, got, test.cause != "")
			}

			if g.pass(61 * time.Second); g.problems() != "" {
				t.Errorf("%s: problems a minute later = %q, want none", test.address, g.problems())
			}
		})
	}
}
