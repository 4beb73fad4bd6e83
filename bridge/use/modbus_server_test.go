package use_test

import (
	"bytes"
	"context"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/internal/protocol/modbus"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
)

// TestModbusServerDeadlines checks the default deadlines against a Modbus TCP server that takes 8 s per response.
func TestModbusServerDeadlines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var writes atomic.Int32
		dial := func(context.Context, string, string) (net.Conn, error) {
			near, far := bridgetest.NewStreams(4096)
			go func() {
				for {
					p, err := bridgetest.ReadExactly(far, 12)
					if err != nil {
						return
					}
					number, answer, _, _ := modbus.ParseTCP(p)
					if answer[1] == 3 {
						answer = value(uint16(answer[3]))
					} else {
						writes.Add(1)
					}
					time.AfterFunc(8*time.Second, func() { _, _ = far.Write(modbus.TCP(number, answer)) })
				}
			}()
			return near, nil
		}

		rule := profile.Rule{Match: profile.Match{Path: "modbus://inverter:502"}, Name: busName, Hold: time.Minute}
		w := &busFixture{Fixture: bridgetest.NewFixture(t, publish.Config{Ports: publish.Ports{Dial: dial}, Policy: profile.Policy{Rules: []profile.Rule{rule}}})}
		defer w.Close()
		w.stall(0)
		w.Set(func() {
			w.Serve = func(conn net.Conn) { _ = w.Publisher.Serve(w.OwnerCtx, stalling{conn, w}, identity.NodeID{1}) }
		})
		time.Sleep(time.Second)
		u := use.New(new(w.Uses(1, time.Minute)), w.Logger("consumer"), discardSink{}, use.NewMemory(session.TakeNormal), use.Options{Device: busName})
		u.Start(w.Ctx, &w.Running, func(error) {})
		time.Sleep(time.Second)

		ask := func(frame []byte) <-chan []byte {
			got := make(chan []byte, 1)
			tcpClient.Ask(u.Modbus, frame, func(answer []byte) { got <- answer })
			return got
		}
		gets := func(what string, got <-chan []byte, want []byte) {
			t.Helper()
			if answer := <-got; !bytes.Equal(answer, want) {
				t.Errorf("%s gets % x, want % x", what, answer, want)
			}
		}

		first, second := ask(request(3, 1)), ask(request(3, 2))
		gets("the first read", first, value(1))
		time.Sleep(time.Second)
		write, third := ask(request(6, 1)), ask(request(3, 3))
		gets("the second read", second, value(2))
		gets("a write behind a slow read", write, request(6, 1))
		gets("a read behind both", third, value(3))

		w.stall(3 * time.Second)
		gets("a write in an outage", ask(request(6, 2)), modbus.Exception(request(6, 2), modbus.PathUnavailable))
		if time.Sleep(time.Minute); writes.Load() != 1 {
			t.Errorf("the server has got %d writes, want only the first", writes.Load())
		}
	})
}

func TestModbusServerWaitIsANote(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dial := func(context.Context, string, string) (net.Conn, error) {
			near, _ := bridgetest.NewStreams(4096)
			return near, nil
		}
		rule := profile.Rule{Match: profile.Match{Path: "modbus://inverter:502"}, Name: busName}
		w := &busFixture{Fixture: bridgetest.NewFixture(t, publish.Config{AfterCrash: true, Ports: publish.Ports{Dial: dial}, Policy: profile.Policy{Rules: []profile.Rule{rule}}})}
		defer w.Close()
		time.Sleep(time.Second)
		u, record := w.start(use.Options{})

		for _, frame := range [][]byte{request(3, 1), request(6, 1)} {
			if note := record.Notes().Current(); note.Code != problem.NoteModbusWaits {
				t.Errorf("consumer's note during the wait = %+v, want NoteModbusWaits", note)
			}
			asked := time.Now()
			if got := <-askTCP(u, frame); !bytes.Equal(got, modbus.Exception(frame, modbus.PathUnavailable)) || time.Since(asked) > 0 {
				t.Errorf("% x gets % x after %v, want exception 0A at once", frame, got, time.Since(asked))
			}
			time.Sleep(14 * time.Second)
			if all := w.Publisher.Diagnose(); len(all) != 1 || all[0].Code != problem.NoteModbusWaits {
				t.Errorf("owner's problems during the wait = %+v, want only NoteModbusWaits", all)
			}
		}

		time.Sleep(2 * time.Second)
		if all := w.Publisher.Diagnose(); len(all) != 0 {
			t.Errorf("owner's problems after the wait = %+v, want none", all)
		}
		if note, found := record.Notes().Current(), record.Problem(); !note.IsZero() || !found.IsZero() {
			t.Errorf("consumer's note and problem after the wait = %+v, %+v, want none", note, found)
		}
	})
}
