package use_test

import (
	"bytes"
	"io"
	"math/rand/v2"
	"net"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/tests/seeds"
)

// both sends data in both directions at once, between a stream and a device, and checks every
// byte.
func both(t *testing.T, seed uint64, f *bridgetest.Fixture, stream interface {
	Read([]byte) (int, error)
	Write([]byte) (int, error)
}, port *bridgetest.Port, down, up []byte, chunk int) chan struct{} {
	done := make(chan struct{}, 4)
	send := func(write func([]byte) (int, error), data []byte, random *rand.Rand) {
		for len(data) > 0 {
			n := min(len(data), 1+random.IntN(chunk))
			if _, err := write(data[:n]); err != nil {
				t.Error(err)
				break
			}
			data = data[n:]
			time.Sleep(time.Duration(random.IntN(3)) * time.Millisecond)
		}
		done <- struct{}{}
	}

	receive := func(who string, read bridgetest.ReadFunc, want []byte) {
		have, err := bridgetest.ReadExactly(read, len(want))
		if err != nil || !bytes.Equal(have, want) {
			t.Errorf("%s did not receive the %d bytes that were sent (error %v)", who, len(want), err)
		}
		done <- struct{}{}
	}

	f.Running.Go(func() { send(stream.Write, down, rand.New(rand.NewPCG(seed, 2))) })
	f.Running.Go(func() { send(port.FromDevice.Write, up, rand.New(rand.NewPCG(seed, 3))) })
	f.Running.Go(func() { receive("device", port.ToDevice.Read, down) })
	f.Running.Go(func() { receive("application", stream.Read, up) })
	return done
}

func TestResumeAfterRandomCuts(t *testing.T) {
	for seed := range seeds.Few(t, 20) {
		cryptotest.SetGlobalRandom(t, seed)
		synctest.Test(t, func(t *testing.T) {
			f := bridgetest.NewFixture(t, publish.Config{Window: 16384}, bridgetest.Zwave)
			defer f.Close()
			random := rand.New(rand.NewPCG(seed, 0))
			if seed%2 == 1 {
				f.Set(func() { f.Fragile = rand.New(rand.NewPCG(seed, 1)) })
			}
			n := f.Consumer(1, 0)
			r := f.OpenRaw(n, "garage-zwave", session.TakeNormal)

			down, up := bridgetest.Noise(2*seed, 300000), bridgetest.Noise(2*seed+1, 300000)
			done := both(t, seed, f, r, f.Port(bridgetest.Zwave.Path), down, up, 3000)
			cuts, stuck := 0, time.After(time.Hour)
			for open := 4; open > 0; {
				select {
				case <-done:
					open--
				case <-time.After(time.Duration(random.IntN(80)) * time.Millisecond):
					f.Set(func() { f.Down = random.IntN(2) == 0 })
					f.Cut()
					cuts++
					time.Sleep(time.Duration(random.IntN(3000)) * time.Millisecond)
					f.Set(func() { f.Down = false })
					f.Changed()
				case <-stuck:
					t.Fatal("the transfer did not finish within an hour")
				}
			}

			s := f.Publisher.Sessions()
			if len(s) != 1 || s[0].Resumed == 0 || s[0].Lost != 0 {
				t.Errorf("sessions after %d outages = %+v, want one that resumed without loss", cuts, s)
			}
			_ = r.Close()
		})
	}
}

// TestResumeUnanswered checks that an unanswered OPEN times out as quickly as a silent stream, so that the
// consumer can retry within the hold time.
func TestResumeUnanswered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const hold = 5 * time.Second
		f := bridgetest.NewFixture(t, publish.Config{Hold: hold}, bridgetest.Zwave)
		defer f.Close()
		n := f.Consumer(1, hold)
		r := f.OpenRaw(n, "garage-zwave", session.TakeNormal)

		f.Set(func() { f.Serve = func(net.Conn) {} }) // dials succeed, but no OPEN is answered
		f.Cut()
		if _, err := io.WriteString(r, "kept"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second) // the resume attempt is now waiting for a response

		f.Set(func() { f.Serve = nil })
		time.Sleep(hold)
		if n := f.Port(bridgetest.Zwave.Path).ToDevice.Len(); n != len("kept") {
			t.Errorf("the device got %d bytes, want %d", n, len("kept"))
		}
		if s := r.(interface{ Status() use.Status }).Status(); s.Gaps > 0 || s.Resumed != 1 {
			t.Errorf("status = %+v, want one resume and no gaps", s)
		}
		_ = r.Close()
	})
}
