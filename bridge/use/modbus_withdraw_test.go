package use_test

import (
	"bytes"
	"context"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/capture"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/internal/kernel/standstill"
	"github.com/serialspan/serialspan/bridge/internal/protocol/modbus"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/identity"
)

// slowAddress is the register for which a slowServer takes 8 s.
const slowAddress = 200

// slowServer is a fixture with a Modbus TCP server that records the writes it receives.
type slowServer struct {
	*busFixture
	mu     sync.Mutex
	writes [][]byte
}

func (s *slowServer) dial(context.Context, string, string) (net.Conn, error) {
	near, far := bridgetest.NewStreams(4096)
	go func() {
		for {
			p, err := bridgetest.ReadExactly(far, 12)
			if err != nil {
				return
			}

			number, answer, _, _ := modbus.ParseTCP(p)
			takes := 20 * time.Millisecond
			if answer[3] == slowAddress {
				takes = 8 * time.Second
			}
			if modbus.IsRead(answer) {
				answer = value(uint16(answer[3]))
			} else {
				s.mu.Lock()
				s.writes = append(s.writes, answer)
				s.mu.Unlock()
			}
			time.AfterFunc(takes, func() { _, _ = far.Write(modbus.TCP(number, answer)) })
		}
	}()
	return near, nil
}

func newSlowServer(t *testing.T) *slowServer {
	s := new(slowServer)
	rule := profile.Rule{Match: profile.Match{Path: "modbus://inverter:502"}, Name: busName, Hold: time.Minute}
	s.busFixture = &busFixture{Fixture: bridgetest.NewFixture(t, publish.Config{Ports: publish.Ports{Dial: s.dial}, Policy: profile.Policy{Rules: []profile.Rule{rule}}})}
	s.stall(0)
	s.Set(func() {
		s.Serve = func(conn net.Conn) {
			_ = s.Publisher.Serve(s.OwnerCtx, stalling{conn, s.busFixture}, identity.NodeID{1})
		}
	})
	time.Sleep(time.Second)
	return s
}

// block lets another program occupy the server with a slow read.
func (s *slowServer) block() {
	u, _ := s.start(use.Options{})
	askTCP(u, request(3, slowAddress))
	time.Sleep(100 * time.Millisecond)
}

// startUse returns a use without waiting for its session. Its requests may wait for the slow read, as on a PTY.
func (s *slowServer) startUse(ctx context.Context) *use.Use {
	u := use.New(new(s.Uses(2, time.Minute)), s.Logger("consumer"), new(countingSink), use.NewMemory(session.TakeNormal), use.Options{Device: busName, AnswerWithin: 15 * time.Second})
	u.Start(ctx, &s.Running, func(error) {})
	return u
}

// TestModbusWithdrawnWrites checks which queued writes reach a slow server, in cases that TestSimulatedGuarantees does not cover.
func TestModbusWithdrawnWrites(t *testing.T) {
	const timeout = 500 * time.Millisecond
	one, two, slow := request(6, 1), request(6, 2), request(6, slowAddress)
	ignore := func([]byte) {}
	for name, test := range map[string]struct {
		play func(s *slowServer, c *use.ModbusConnection)
		want [][]byte
	}{
		"a write that was sent is not replaced": {func(s *slowServer, c *use.ModbusConnection) {
			u, _ := s.start(use.Options{})
			c.Ask(u.Modbus, slow, ignore)
			time.Sleep(timeout)
			c.Ask(u.Modbus, slow, ignore)
		}, [][]byte{slow, slow}},
		"the write does not overtake its client's own slow read": {func(s *slowServer, c *use.ModbusConnection) {
			u, _ := s.start(use.Options{})
			c.Ask(u.Modbus, request(3, 1), ignore)
			time.Sleep(timeout)
			c.Ask(u.Modbus, request(3, slowAddress), ignore)
			c.Ask(u.Modbus, one, ignore)
			time.Sleep(timeout)
			c.Disconnect(u.Modbus)
			c.Leave(u.Modbus)
		}, nil},
		"a client disconnects before there is a session": {func(s *slowServer, c *use.ModbusConnection) {
			s.stall(700 * time.Millisecond)
			u := s.startUse(s.Ctx)
			c.Ask(u.Modbus, one, ignore)
			time.Sleep(timeout)
			c.Disconnect(u.Modbus)
		}, nil},
		"a client retries before there is a session": {func(s *slowServer, c *use.ModbusConnection) {
			s.stall(700 * time.Millisecond)
			u := s.startUse(s.Ctx)
			c.Ask(u.Modbus, one, ignore)
			time.Sleep(timeout)
			c.Ask(u.Modbus, one, ignore)
		}, [][]byte{one}},
		"a client disconnects during a short outage": {func(s *slowServer, c *use.ModbusConnection) {
			s.block()
			u, _ := s.start(use.Options{})
			c.Ask(u.Modbus, one, ignore)
			time.Sleep(timeout)
			s.Set(func() { s.Down = true })
			s.Cut()
			c.Disconnect(u.Modbus)
			time.Sleep(2 * time.Second)
			s.Set(func() { s.Down = false })
		}, nil},
		"a retry that fails in an outage leaves no write behind": {func(s *slowServer, c *use.ModbusConnection) {
			s.block()
			u, _ := s.start(use.Options{})
			c.Ask(u.Modbus, one, ignore)
			time.Sleep(timeout)
			s.stall(1500 * time.Millisecond)
			got := make(chan []byte, 1)
			c.Ask(u.Modbus, one, func(answer []byte) { got <- answer })
			if answer := <-got; !bytes.Equal(answer, modbus.Exception(one, modbus.PathUnavailable)) {
				s.T.Errorf("the retry gets % x, want exception 0A", answer)
			}
		}, nil},
		"a ModbusClient may serve several programs": {func(s *slowServer, _ *use.ModbusConnection) {
			s.block()
			u, _ := s.start(use.Options{})
			askTCP(u, one)
			time.Sleep(timeout)
			askTCP(u, one)
		}, [][]byte{one, one}},
		"a program closes at once, and its session begins slowly": {func(s *slowServer, _ *use.ModbusConnection) {
			s.block()
			s.stall(700 * time.Millisecond)
			u := s.startUse(s.Ctx)
			_ = u.Send(one)
			u.Lines.LowerOutputsAtClose(s.Ctx)
			u.Finish(time.Minute, nil)
		}, [][]byte{one}},
		"a program closes at once, while nobody reads its port": {func(s *slowServer, _ *use.ModbusConnection) {
			s.block()
			u := s.startUse(s.Ctx)
			synctest.Wait()
			u.NoteUnread(timeout)
			_ = u.Send(one)
			u.Finish(time.Minute, nil)
		}, [][]byte{one}},
		"a program closes at once, and the next one times out": {func(s *slowServer, _ *use.ModbusConnection) {
			s.block()
			u := s.startUse(s.Ctx)
			_ = u.Send(one)
			u.NoteClosed()
			time.Sleep(timeout)
			_ = u.Send(two)
			time.Sleep(timeout)
			u.Finish(time.Minute, nil)
		}, [][]byte{one}},
		"the agent was paused, so the client may have closed at once": {func(s *slowServer, c *use.ModbusConnection) {
			s.block()
			resumes := time.Now().Add(3 * time.Second)
			u := s.startUse(standstill.WithHold(s.Ctx, func() { time.Sleep(time.Until(resumes)) }))
			c.Ask(u.Modbus, one, ignore)
			time.Sleep(time.Until(resumes))
			c.Disconnect(u.Modbus)
		}, [][]byte{one}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newSlowServer(t)
				defer s.Close()
				test.play(s, new(use.ModbusConnection))
				time.Sleep(time.Minute)

				s.mu.Lock()
				defer s.mu.Unlock()
				if !slices.EqualFunc(s.writes, test.want, bytes.Equal) {
					t.Errorf("the server has received % x, want % x", s.writes, test.want)
				}
			})
		})
	}
}

// Queued writes must be cancelled newest first. The server can become free at any moment, and must not get a later
// write without the earlier one.
func TestModbusWithdrawsTheLatestWriteFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSlowServer(t)
		defer s.Close()
		s.block()
		monitor := s.DialOwner(session.Open{Device: busName, ReadOnly: true, Kind: capture.SessionKind})
		defer monitor.Close()

		u, _ := s.start(use.Options{})
		var c use.ModbusConnection
		c.Ask(u.Modbus, request(6, 1), func([]byte) {})
		c.Ask(u.Modbus, request(6, 2), func([]byte) {})
		time.Sleep(time.Second)
		c.Disconnect(u.Modbus)
		time.Sleep(10 * time.Second)

		got := monitor.Got()
		first, second := strings.Index(got, modbus.DescribeRequest(request(6, 1))), strings.Index(got, modbus.DescribeRequest(request(6, 2)))
		if second < 0 || first < second {
			t.Errorf("the monitor shows %q, want the second write cancelled before the first", got)
		}
	})
}

// Writes are not withdrawn on a serial bus, where they have a short deadline instead.
func TestModbusBusWithdrawsNoWrite(t *testing.T) {
	onBus(t, busRule(), func(t *testing.T, w *busFixture) {
		u, _ := w.start(use.Options{AnswerWithin: 15 * time.Second})
		askTCP(u, request(3, 1))
		w.wire(request(3, 1))
		w.says(value(1))
		askTCP(u, request(6, 9))
		w.wire(request(6, 9))

		var c use.ModbusConnection
		for range 2 {
			c.Ask(u.Modbus, request(6, 1), func([]byte) {})
			time.Sleep(modbus.MinClientTimeout)
		}
		c.Disconnect(u.Modbus)

		w.says(request(6, 9))
		for range 2 {
			w.wire(request(6, 1))
			w.says(request(6, 1))
		}
	})
}
