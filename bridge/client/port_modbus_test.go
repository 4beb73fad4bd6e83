package client_test

import (
	"bytes"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/internal/protocol/modbus"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
)

func readRegister(address byte) []byte { return modbus.Seal([]byte{1, 3, 0, address, 0, 1}) }

func registerValue(address byte) []byte { return modbus.Seal([]byte{1, 3, 2, 0, address}) }

// newSlowBus publishes a Modbus device named "bus", whose unit takes 1 s to respond.
func newSlowBus(t *testing.T) *bridgetest.Fixture {
	rule := profile.Rule{Match: profile.Match{VID: "0658"}, Name: "bus", Protocol: profile.ProtocolModbus}
	rule.Modbus.Timeout = 3 * time.Second
	f := bridgetest.NewFixture(t, publish.Config{Policy: profile.Policy{Rules: []profile.Rule{rule}}}, bridgetest.Zwave)

	unit := f.Port(bridgetest.Zwave.Path)
	f.Running.Go(func() {
		for {
			request, err := bridgetest.ReadExactly(unit.ToDevice, 8)
			if err != nil {
				return
			}
			time.Sleep(time.Second)
			_, _ = unit.FromDevice.Write(registerValue(request[3]))
		}
	})
	return f
}

// A Modbus response that takes 1 s is delivered only if AnswerWithin is raised. The request is counted either way.
func TestAnswerWithin(t *testing.T) {
	for within, want := range map[time.Duration][]byte{0: nil, 2 * time.Second: registerValue(7)} {
		synctest.Test(t, func(t *testing.T) {
			f := newSlowBus(t)
			defer f.Close()
			p := openPort(f, "bus", client.PortOptions{AnswerWithin: within})

			_ = p.SetReadTimeout(3 * time.Second)
			_, _ = p.Write(readRegister(7))
			got := make([]byte, 64)
			if n, err := p.Read(got); err != nil || !bytes.Equal(got[:n], want) {
				t.Errorf("AnswerWithin %v: read % x with error %v, want % x", within, got[:n], err, want)
			}

			synctest.Wait()
			if counts := p.Status().Modbus; counts.Answered+counts.Unanswered != 1 || p.Note() != "" {
				t.Errorf("AnswerWithin %v: got the counts %+v and the note %q, want one request and no note", within, counts, p.Note())
			}
		})
	}
}

// An AnswerWithin that is out of range is refused. One that has no effect on the device causes a note.
func TestAnswerWithinMisused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := bridgetest.NewFixture(t, publish.Config{}, bridgetest.Zwave)
		defer f.Close()

		for _, within := range []time.Duration{-time.Second, 3, time.Hour} {
			if _, err := f.Consumer(1, 0).Open("garage-zwave", client.PortOptions{AnswerWithin: within}); !errors.Is(err, client.Invalid) {
				t.Errorf("open with AnswerWithin %v: got %v, want Invalid", within, err)
			}
		}

		p := openPort(f, "garage-zwave", client.PortOptions{AnswerWithin: time.Second})
		if note := p.Note(); !strings.Contains(note, "AnswerWithin has no effect") {
			t.Errorf("note on a plain device: got %q, want that the option has no effect", note)
		}
	})
}
