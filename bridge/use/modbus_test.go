package use_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/internal/protocol/modbus"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/tests/seeds"
)

const busName = "garage-zwave"

func busRule() profile.Rule {
	return profile.Rule{Match: profile.Match{VID: "0658"}, Protocol: profile.ProtocolModbus, Hold: time.Minute}
}

func request(function byte, address uint16) []byte {
	return modbus.Seal([]byte{1, function, byte(address >> 8), byte(address), 0, 1})
}

func value(address uint16) []byte {
	return modbus.Seal([]byte{1, 3, 2, byte(address >> 8), byte(address)})
}

// busFixture is a fixture with a Modbus bus. The test acts as the unit and can stall the owner's streams.
type busFixture struct {
	*bridgetest.Fixture
	port    *bridgetest.Port
	stalled atomic.Pointer[time.Time] // the owner's streams are stalled until this time
}

// stalling is a connection that can be stalled without breaking.
type stalling struct {
	net.Conn
	w *busFixture
}

func (s stalling) wait() { time.Sleep(time.Until(*s.w.stalled.Load())) }

func (s stalling) Read(p []byte) (int, error) {
	defer s.wait()
	return s.Conn.Read(p)
}

func (s stalling) Write(p []byte) (int, error) {
	s.wait()
	return s.Conn.Write(p)
}

func (w *busFixture) stall(d time.Duration) { w.stalled.Store(new(time.Now().Add(d))) }

func onBus(t *testing.T, rule profile.Rule, test func(t *testing.T, w *busFixture)) {
	synctest.Test(t, func(t *testing.T) {
		w := &busFixture{Fixture: bridgetest.NewFixture(t, publish.Config{Policy: profile.Policy{Rules: []profile.Rule{rule}}}, bridgetest.Zwave)}
		defer w.Close()
		w.stall(0)
		w.Set(func() {
			w.Serve = func(conn net.Conn) { _ = w.Publisher.Serve(w.OwnerCtx, stalling{conn, w}, identity.NodeID{1}) }
		})
		w.port = w.Port(bridgetest.Zwave.Path)
		test(t, w)
	})
}

func (w *busFixture) program(o client.PortOptions) *client.Port {
	w.T.Helper()
	p, err := w.Consumer(1, 0).Open(busName, o)
	if err != nil {
		w.T.Fatal(err)
	}
	_ = p.SetReadTimeout(0)
	return p
}

// wire checks what the unit has received since the last call.
func (w *busFixture) wire(want ...[]byte) {
	w.T.Helper()
	synctest.Wait()
	got, _ := bridgetest.ReadExactly(w.port.ToDevice, w.port.ToDevice.Len())
	if !bytes.Equal(got, bytes.Join(want, nil)) {
		w.T.Fatalf("the unit got % x, want % x", got, want)
	}
}

// says sends a frame from the unit and waits for the inter-frame gap.
func (w *busFixture) says(frame []byte) {
	_, _ = w.port.FromDevice.Write(frame)
	time.Sleep(5 * time.Millisecond)
}

// gets checks what a program has received since the last call.
func (w *busFixture) gets(p io.Reader, want []byte) {
	w.T.Helper()
	synctest.Wait()
	buf := make([]byte, 512)
	if n, err := p.Read(buf); err != nil || !bytes.Equal(buf[:n], want) {
		w.T.Fatalf("the program got % x, %v, want % x", buf[:n], err, want)
	}
}

func TestModbusRespondsOnlyToWaitingProgram(t *testing.T) {
	for name, test := range map[string]func(w *busFixture, p *client.Port){
		"another program": func(w *busFixture, p *client.Port) {
			other := w.program(client.PortOptions{})
			_, _ = other.Write(request(3, 2))
			w.wire()
			w.says(value(1))
			w.wire(request(3, 2))
			w.says(value(2))
			w.gets(p, value(1))
			w.gets(other, value(2))
		},
		"just in time": func(w *busFixture, p *client.Port) {
			time.Sleep(899 * time.Millisecond)
			w.says(value(1))
			w.gets(p, value(1))
		},
		"too late": func(w *busFixture, p *client.Port) {
			w.stall(901 * time.Millisecond)
			w.says(value(1))
			time.Sleep(time.Second)
			w.gets(p, nil)
		},
		"newer requests": func(w *busFixture, p *client.Port) {
			_, _ = p.Write(bytes.Join([][]byte{request(3, 2), request(6, 3), request(3, 4)}, nil))
			w.wire()
			w.says(value(1))
			w.wire(request(6, 3))
			w.says(request(6, 3))
			w.gets(p, nil)
			w.wire(request(3, 4))
			w.says(value(4))
			w.gets(p, value(4))
		},
		"half of a newer request": func(w *busFixture, p *client.Port) {
			_, _ = p.Write(request(3, 2)[:3])
			w.says(value(1))
			w.gets(p, nil)
			time.Sleep(2 * time.Second)
			if lost := p.Losses(); lost.ToDevice != 3 {
				w.T.Errorf("losses = %+v, want 3 bytes to the device", lost)
			}
		},
		"flush": func(w *busFixture, p *client.Port) {
			_ = p.ResetInputBuffer()
			w.says(value(1))
			w.gets(p, nil)
		},
		"a write that the network delays": func(w *busFixture, p *client.Port) {
			w.says(value(1))
			w.stall(time.Second)
			_, _ = p.Write(request(6, 2))
			time.Sleep(time.Minute)
			w.wire()
			if units := w.Publisher.ModbusUnits(); units[0].Expired != 1 || units[0].Requests != 1 {
				w.T.Errorf("unit counts = %+v, want 1 expired and 1 request", units)
			}
		},
		"a write after a delayed answer": func(w *busFixture, p *client.Port) {
			w.stall(1500 * time.Millisecond) // makes the consumer's estimate of the owner's clock lag
			w.says(value(1))
			time.Sleep(1500 * time.Millisecond)
			_, _ = p.Write(request(6, 2))
			w.wire(request(6, 2))
		},
		"a write whose answer is cut off": func(w *busFixture, p *client.Port) {
			w.says(value(1))
			_, _ = p.Write(request(6, 2))
			w.wire(request(6, 2))
			w.Cut()
			time.Sleep(time.Minute)
			w.wire()
		},
		"a write before a close": func(w *busFixture, p *client.Port) {
			_, _ = p.Write(request(6, 2))
			_ = p.Close()
			w.says(value(1))
			w.wire(request(6, 2))
		},
		"an unknown function before a close": func(w *busFixture, p *client.Port) {
			_, _ = p.Write(request(0x41, 2))
			_ = p.Close()
			w.says(value(1))
			w.wire(request(0x41, 2))
		},
		"a request that waits in the port": func(w *busFixture, p *client.Port) {
			w.says(value(1))
			_, _ = p.Write(request(3, 2))
			time.Sleep(3 * time.Second)
			_, _ = p.Write(request(3, 3))
			w.wire(request(3, 2))
			time.Sleep(200 * time.Millisecond)
			w.says(value(2))
			w.gets(p, value(1))
			time.Sleep(20 * time.Millisecond) // the bus waits for silence after an unexpected frame
			w.wire(request(3, 3))
		},
		"settings": func(w *busFixture, p *client.Port) {
			if err := p.SetLine(line.Settings{Baud: 300, DataBits: 8}.WithFrameOf(line.Default())); err == nil || w.port.Line() != line.Default() {
				w.T.Errorf("line = %v and SetLine = %v, want the default line and an error", w.port.Line(), err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			onBus(t, busRule(), func(_ *testing.T, w *busFixture) {
				p := w.program(client.PortOptions{})
				_, _ = p.Write(request(3, 1))
				w.wire(request(3, 1))
				test(w, p)
			})
		})
	}
}

func TestModbusFollowsTheRule(t *testing.T) {
	plain := busRule()
	plain.Protocol = ""
	onBus(t, plain, func(_ *testing.T, w *busFixture) {
		p := w.program(client.PortOptions{})
		for i, rule := range []profile.Rule{busRule(), plain} {
			w.Update(profile.Policy{Rules: []profile.Rule{rule}})
			time.Sleep(5 * time.Second)
			_, _ = p.Write(request(3, 1))
			w.wire(request(3, 1))
			w.says(append([]byte{0}, value(1)...))
			w.gets(p, append(make([]byte, i), value(1)...))
		}
	})
}

// TestModbusThroughOutages polls from three programs that never flush their input, while streams break, go silent
// or stall for up to 20 s. No program may get a wrong value, and all must recover. Each register holds its own
// address.
func TestModbusThroughOutages(t *testing.T) {
	for seed := range seeds.Few(t, 2) {
		cryptotest.SetGlobalRandom(t, seed)
		onBus(t, busRule(), func(t *testing.T, w *busFixture) {
			random := rand.New(rand.NewPCG(seed, 0))
			ctx, stop := context.WithCancel(t.Context())
			var polling sync.WaitGroup
			defer polling.Wait()
			defer stop()

			var right [3]atomic.Int64
			for i := range right {
				p := w.program(client.PortOptions{})
				_ = p.SetReadTimeout(time.Second)
				polling.Go(func() {
					for address, buf := uint16(20_000*i), make([]byte, 64); ctx.Err() == nil; address++ {
						_, _ = p.Write(request(3, address))
						if n, err := p.Read(buf); bytes.Equal(buf[:n], value(address)) {
							right[i].Add(1)
						} else if n > 0 || err != nil {
							t.Errorf("register %d: read % x, %v, want % x or a timeout", address, buf[:n], err, value(address))
							return
						}
					}
				})
			}

			w.Running.Go(func() {
				for {
					asked, err := bridgetest.ReadExactly(w.port.ToDevice, 8)
					if err != nil {
						return
					}
					time.Sleep(40 * time.Millisecond)
					_, _ = w.port.FromDevice.Write(value(binary.BigEndian.Uint16(asked[2:])))
				}
			})

			for _, n := range random.Perm(20) {
				length := time.Duration(n)*time.Second + time.Duration(random.Int64N(int64(time.Second)))
				switch random.IntN(3) {
				case 0:
					w.Set(func() { w.Down = true })
					w.Cut()
				case 1:
					w.Set(func() { w.Silent = true })
					w.Freeze()
				default:
					w.stall(length)
				}
				time.Sleep(length)
				w.Set(func() { w.Down, w.Silent = false, false })

				for i := range right {
					right[i].Store(0)
				}
				time.Sleep(8 * time.Second)
				for i := range right {
					if right[i].Load() == 0 {
						t.Fatalf("program %d gets no answer after an outage of %v", i, length)
					}
				}
			}
		})
	}
}

// countingSink is a Sink that counts its bytes.
type countingSink struct{ atomic.Int64 }

func (h *countingSink) Write(p []byte) (int, error)          { return h.TryWrite(p) }
func (h *countingSink) TryWrite(p []byte) (int, error)       { h.Add(int64(len(p))); return len(p), nil }
func (*countingSink) SetWriteDeadline(time.Time) error       { return nil }
func (*countingSink) Apply(context.Context, session.Control) {}
func (*countingSink) Purge(uint64)                           {}

// Requests that waited in the PTY while the agent was down must be dropped, because their age is unknown.
func TestModbusAfterARestart(t *testing.T) {
	onBus(t, busRule(), func(t *testing.T, w *busFixture) {
		config, program := w.Uses(1, time.Minute), new(countingSink)
		u := use.New(&config, w.Logger("consumer"), program, use.NewMemory(session.TakeNormal), use.Options{Device: busName})
		u.Replace(session.ID{1})
		u.Start(w.Ctx, &w.Running, func(error) {})
		_ = u.Send(request(6, 1))
		_ = u.Send(request(6, 2))
		time.Sleep(100 * time.Millisecond)
		w.wire()
		_ = u.Send(request(3, 2))
		w.wire(request(3, 2))
		if w.says(value(2)); program.Load() != int64(len(value(2))) {
			t.Errorf("the program got %d bytes, want %d", program.Load(), len(value(2)))
		}
	})
}
