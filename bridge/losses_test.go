package bridge_test

import (
	"context"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/internal/incident"
	"github.com/serialspan/serialspan/bridge/internal/kernel/standstill"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

// lossFixture publishes one device named "stick", and collects the incidents of the owner and the consumer.
type lossFixture struct {
	*bridgetest.Fixture
	way       barrier // the link to the gateway
	agent     barrier // pauses the consumer's agent
	conns     []*bridgetest.Stream
	socket    *socket // the owner's end of the latest gateway connection
	incidents []incident.Incident
	isGateway bool
}

const gatewayPath = "tcp://gateway:23"

func withLossFixture(t *testing.T, rule profile.Rule, play func(*testing.T, *lossFixture)) {
	synctest.Test(t, func(t *testing.T) {
		s := &lossFixture{isGateway: rule.Match.Path == gatewayPath}
		config := publish.Config{Ports: publish.Ports{Dial: s.dial}}
		var mu sync.Mutex // Report may be called before NewFixture returns
		config.Report = func(i incident.Incident) {
			mu.Lock()
			defer mu.Unlock()
			s.note(i)
		}
		if rule.Name = "stick"; !s.isGateway {
			rule.Match.VID = "0658"
		}
		config.Policy.Rules = []profile.Rule{rule}

		s.way.shut()
		mu.Lock()
		s.Fixture = bridgetest.NewFixture(t, config, bridgetest.Zwave)
		mu.Unlock()
		s.way.open()
		defer s.Close()

		time.Sleep(time.Second)
		play(t, s)
	})
}

func (s *lossFixture) note(i incident.Incident) {
	s.Set(func() { s.incidents = append(s.incidents, i) })
}

func (s *lossFixture) dial(ctx context.Context, _, _ string) (net.Conn, error) {
	if !s.way.passOr(ctx.Done()) {
		return nil, ctx.Err()
	}
	near, far := bridgetest.NewStreams(1 << 20)
	socket := newSocket(near, &s.way)
	s.Set(func() { s.conns, s.socket = append(s.conns, far), socket })
	return socket, nil
}

// atGateway returns the data that the gateway has received, and its total number of connections.
func (s *lossFixture) atGateway() (got string, connections int) {
	synctest.Wait()
	s.Set(func() {
		for _, c := range s.conns {
			b, _ := bridgetest.ReadExactly(c, c.In.Len())
			got += string(b)
		}
		connections = len(s.conns)
	})
	return got, connections
}

// incidentTexts returns the texts of all incidents.
func (s *lossFixture) incidentTexts() (all string) {
	synctest.Wait()
	s.Set(func() {
		for _, i := range s.incidents {
			all += string(i.Kind) + ": " + i.Text + "\n"
		}
	})
	return all
}

// open opens the device for a program that never reads.
func (s *lossFixture) open(o use.Options) *use.Use {
	config := s.Uses(1, session.DefaultHold)
	config.Report = s.note
	config.Resolve = func(context.Context, string) (use.Target, error) {
		target := use.Target{Owner: bridgetest.Owner, Node: "garage", Device: "stick", Kind: s.Kind}
		if s.isGateway {
			target.Stick = registry.Hardware{Path: gatewayPath}
		}
		return target, nil
	}
	o.Device = "stick"
	to := new(terminal)
	to.Conn, _ = net.Pipe()
	u := use.New(&config, s.Logger("consumer"), to, use.NewMemory(session.TakeNormal), o)
	u.Start(standstill.WithHold(s.Ctx, s.agent.pass), &s.Running, func(error) {})
	synctest.Wait()
	return u
}

func wantIncidents(t *testing.T, s *lossFixture, has, lacks string) {
	t.Helper()
	if told := s.incidentTexts(); !strings.Contains(told, has) || strings.Contains(told, lacks) {
		t.Errorf("want %q and no %q in:\n%s", has, lacks, told)
	}
}

// During a gateway outage, the owner resets the TCP connection so that a stale command cannot be delivered late.
// It does not reset the connection in any other case.
func TestGatewayOutage(t *testing.T) {
	const limit = 1500 * time.Millisecond
	for name, c := range map[string]struct {
		limit       time.Duration
		cut         time.Duration
		write, want string
		told        string
	}{
		"commands":                  {limit, 10 * time.Second, "open", "", "so the connection was reset"},
		"commands in a short cut":   {limit, time.Second, "open", "open", ""},
		"a radio's acknowledgement": {limit, 3 * time.Second, "\x06", "\x06", "outage: the connection to the gateway had an outage"},
		"no limit":                  {0, 14 * time.Second, "open", "openopenopen", "outage: the connection to the gateway had an outage"},
	} {
		t.Run(name, func(t *testing.T) {
			rule := profile.Rule{Match: profile.Match{Path: gatewayPath}, MaxStale: c.limit, Expect: 8 * time.Second}
			if c.limit > 0 {
				rule.Kind = "zwave"
			}
			withLossFixture(t, rule, func(t *testing.T, s *lossFixture) {
				u, written := s.open(use.Options{}), ""
				s.way.shut()
				for left := c.cut; left > 0; left -= 5 * time.Second {
					written += c.write
					_ = u.Send([]byte(c.write))
					time.Sleep(min(left, 5*time.Second))
				}

				problems := strings.Join(s.Publisher.Problems(), "\n")
				if strings.Contains(problems, "silent") || strings.Contains(problems, "gateway") != (c.cut > 2*time.Second) {
					t.Errorf("problems = %q, want none about silence, and one about the gateway only after 2 s", problems)
				}

				s.way.open()
				time.Sleep(6 * time.Second)
				got, connections := s.atGateway()
				if lost := int(u.Status().Lost); got != c.want || lost != len(written)-len(got) || (connections > 1) != (lost > 0) {
					t.Errorf("the gateway got %q of %q on %d connections with %d bytes lost, want %q, the rest lost, and a reconnect only after a loss", got, written, connections, lost, c.want)
				}
				wantIncidents(t, s, c.told, "unplugged")
			})
		})
	}
}

// A socket with a pending Modbus write has a linger time of 0, so that the kernel drops the write if the agent is
// killed.
func TestModbusWriteEndsWithItsAgent(t *testing.T) {
	withLossFixture(t, profile.Rule{Match: profile.Match{Path: gatewayPath}, Protocol: "modbus"}, func(t *testing.T, s *lossFixture) {
		u := s.open(use.Options{})
		time.Sleep(10 * time.Second)
		s.way.shut()
		defer s.way.open()
		write := []byte{1, 6, 0, 1, 0, 3, 0x98, 0x0b}
		_ = u.Send(write)
		time.Sleep(200 * time.Millisecond)
		var socket *socket
		s.Set(func() { socket = s.socket })
		socket.mu.Lock()
		defer socket.mu.Unlock()
		if len(socket.kept) != len(write) || !socket.isAbortive {
			t.Errorf("socket buffer = % x, zero linger = %v, want the write and true", socket.kept, socket.isAbortive)
		}
	})
}

// A command for an unplugged stick is dropped after max_stale.
func TestCommandForAbsentStick(t *testing.T) {
	withLossFixture(t, profile.Rule{MaxStale: time.Second}, func(t *testing.T, s *lossFixture) {
		u := s.open(use.Options{})
		s.Unplug()
		synctest.Wait()
		_ = u.Send([]byte("open"))
		time.Sleep(5 * time.Second)
		s.Plug(bridgetest.Zwave)
		time.Sleep(6 * time.Second)
		if n := s.Port(bridgetest.Zwave.Path).ToDevice.Len(); n != 0 || u.Status().Lost != 4 {
			t.Errorf("the stick got %d bytes with status %+v, want none delivered and 4 lost", n, u.Status())
		}
	})
}

// The consumer learns how many bytes were lost in an unplug, even if the stick never comes back.
func TestLossOfStickThatStaysAway(t *testing.T) {
	withLossFixture(t, profile.Rule{}, func(t *testing.T, s *lossFixture) {
		u := s.open(use.Options{})
		_ = u.Send(make([]byte, 1000))
		time.Sleep(time.Second)
		s.Unplug()
		if u.Wait(); u.Status().Lost != 1000 {
			t.Errorf("status = %+v, want 1000 bytes lost", u.Status())
		}
	})
}

// The gap that the owner reports includes data that the device sent after the old session had expired.
func TestCountBetweenSessions(t *testing.T) {
	withLossFixture(t, profile.Rule{}, func(t *testing.T, s *lossFixture) {
		open := session.Open{Device: "stick", ID: session.ID{1}, Attempt: 1}
		s.DialOwner(open)
		s.Cut()
		for range 22 {
			_, _ = s.Port(bridgetest.Zwave.Path).FromDevice.Write(make([]byte, 10))
			time.Sleep(time.Second)
		}
		open.Resume, open.Attempt = true, 2
		again := s.DialOwner(open)
		synctest.Wait()
		if gaps := again.Told(session.KindGap); len(gaps) != 1 || gaps[0].Lost != 220 || gaps[0].Unknown {
			t.Errorf("gaps %+v, want one of 220 bytes", gaps)
		}
		again.Close()
	})
}

// A program is hung up during an outage, and reopens the device while the owner still holds its old session. The
// owner must report the exact size of the loss.
func TestCountOfReplacedSession(t *testing.T) {
	withLossFixture(t, profile.Rule{}, func(t *testing.T, s *lossFixture) {
		s.DialOwner(session.Open{Device: "stick", ID: session.ID{1}})
		s.Cut()
		_, _ = s.Port(bridgetest.Zwave.Path).FromDevice.Write(make([]byte, 10))
		time.Sleep(5 * time.Second)
		again := s.DialOwner(session.Open{Device: "stick", ID: session.ID{2}, Replaces: []session.ID{{1}}})
		wantIncidents(t, s, "the session ended before they were acknowledged", "unknown")
		again.Close()
	})
}

// Replugging a Zigbee stick hangs up its program instead of resuming the session.
func TestReplugOfZigbeeStickIsNotBridged(t *testing.T) {
	withLossFixture(t, profile.Rule{}, func(t *testing.T, s *lossFixture) {
		s.Kind = "zigbee"
		u := s.open(use.Options{})
		s.Unplug()
		time.Sleep(3 * time.Second)
		s.Plug(bridgetest.Zwave)
		u.Wait()
		wantIncidents(t, s, "was unplugged", "its session resumed")
	})
}

// When the consumer's host is suspended, its incidents blame the suspension instead of the owner, and the hold
// time starts again afterwards.
func TestConsumerSuspended(t *testing.T) {
	withLossFixture(t, profile.Rule{MaxStale: time.Second}, func(t *testing.T, s *lossFixture) {
		u := s.open(use.Options{})
		s.agent.shut()
		s.Set(func() { s.Down = true })
		s.Cut()
		time.Sleep(22 * time.Second)

		s.agent.open()
		_ = u.Send([]byte("open")) // stands for data that the program wrote during the pause
		time.Sleep(3 * time.Second)
		s.Set(func() { s.Down = false })
		time.Sleep(3 * time.Second)

		if status := u.Status(); status.State != use.Connected || status.Lost != 4 {
			t.Errorf("status = %+v, want connected with 4 bytes lost", status)
		}
		if n := s.Port(bridgetest.Zwave.Path).ToDevice.Len(); n != 0 {
			t.Errorf("the stick got %d bytes, want none", n)
		}
		wantIncidents(t, s, "the host of {program} was suspended", "hung up")
		wantIncidents(t, s, "continued with a new session: its own host was paused", "garage")
	})
}

// After the owner's host has been suspended, it keeps a session for exactly one more hold time.
func TestOwnerSuspended(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var agent barrier
		h := newHistory(1)
		h.isGateway, h.ctx = false, standstill.WithHold(h.ctx, agent.pass)
		h.startOwner()
		synctest.Wait()
		conn, _ := h.dial(h.ctx, identity.NodeID{1})
		open, _ := session.AppendOpen(nil, session.Open{Protocol: session.Protocol, Device: "stick", ID: session.ID{1}, Window: 1000})
		_, _ = conn.Write(open)
		synctest.Wait()

		agent.shut()
		h.each((*bridgetest.Stream).Cut)
		time.Sleep(22 * time.Second)
		agent.open()

		time.Sleep(historyHold - time.Second)
		before := len(h.publisher.Sessions())
		time.Sleep(2 * time.Second)
		if after := len(h.publisher.Sessions()); before != 1 || after != 0 || !strings.Contains(h.logText(), "the device's host was suspended") {
			t.Errorf("%d sessions before the hold time expired and %d after, want 1 and 0, and an incident about the suspension:\n%s", before, after, h.logText())
		}

		h.stop()
		h.owner.Wait()
	})
}

// ESPHome and Modbus TCP clients stay connected when they lose their session, so their incidents must not report a
// hang-up.
func TestLostSessionIsNotReportedAsHangup(t *testing.T) {
	for kind, told := range map[string][2]string{
		"pty":              {"hangup: {program} was hung up", "lost its session"},
		"esphome":          {"outage: {program} lost its session", "hangup: {program} was"},
		session.ModbusKind: {"outage: {program} lost its session", "hangup: {program} was"},
	} {
		withLossFixture(t, profile.Rule{Protocol: profile.ProtocolModbus}, func(t *testing.T, s *lossFixture) {
			u := s.open(use.Options{Kind: kind})
			s.Unplug()
			u.Wait()
			wantIncidents(t, s, told[0], told[1])
		})
	}
}

// A printer stalls for a minute after the program has closed the port. The rest of the job is still delivered,
// unless there is a max_stale, a waiting program or a long outage.
func TestTailOfPrintJob(t *testing.T) {
	const job = 60000
	for name, c := range map[string]struct {
		limit     time.Duration
		meanwhile func(s *lossFixture, next chan struct{})
		isWhole   bool
	}{
		"nothing else happens": {isWhole: true},
		"a short cut":          {isWhole: true, meanwhile: func(s *lossFixture, _ chan struct{}) { s.Cut() }},
		"a stale limit":        {limit: time.Second},
		"a waiting program":    {meanwhile: func(_ *lossFixture, next chan struct{}) { close(next) }},
		"a long cut":           {meanwhile: func(s *lossFixture, _ chan struct{}) { s.Set(func() { s.Down = true }); s.Cut() }},
	} {
		t.Run(name, func(t *testing.T) {
			withLossFixture(t, profile.Rule{MaxStale: c.limit}, func(t *testing.T, s *lossFixture) {
				u, next := s.open(use.Options{IsUnhurried: true}), make(chan struct{})
				_ = u.Send(make([]byte, job))
				s.Running.Go(func() { u.Finish(u.HoldTime(), next) })

				if time.Sleep(30 * time.Second); c.meanwhile != nil {
					c.meanwhile(s, next)
				}
				time.Sleep(30 * time.Second)
				if u.View().Over == c.isWhole {
					t.Errorf("view after a minute = %+v, want Over = %v", u.View(), !c.isWhole)
				}

				printed := 0
				for to := s.Port(bridgetest.Zwave.Path).ToDevice; to.Len() > 0; time.Sleep(time.Second) {
					b, _ := bridgetest.ReadExactly(to, to.Len())
					printed += len(b)
				}

				u.Wait()
				if (printed == job) != c.isWhole {
					t.Errorf("printed %d of %d bytes, want the whole job: %v", printed, job, c.isWhole)
				}
				if lost := int(u.Status().Lost); printed+lost < job {
					t.Errorf("printed %d bytes and lost %d, want at least %d in total", printed, lost, job)
				}
				if c.isWhole && u.Status().Gaps > 0 {
					t.Errorf("got %d gaps, want none", u.Status().Gaps)
				}
				wantIncidents(t, s, "", "hung up")
			})
		})
	}
}
