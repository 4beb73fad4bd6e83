package use_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
)

// Z-Wave Serial API frames and acknowledgements.
const (
	zwaveAsk  = "\x01\x03\x00\x20\xdc"                         // requests the home ID
	zwaveHome = "\x01\x08\x01\x20\xc0\xff\xee\x01\x01\x07"     // response with the home ID
	zwaveOpen = "\x01\x09\x00\x13\x02\x02\x25\x02\x25\x01\xe6" // SendData request, for which the program's timeout is 40 s
	zwaveACK  = "\x06"
)

// zwaveFixture is a program that has a Z-Wave stick open with assist.
type zwaveFixture struct {
	t       *testing.T
	fixture *bridgetest.Fixture
	port    *client.Port
}

func newZwaveFixture(t *testing.T, config publish.Config) *zwaveFixture {
	f := bridgetest.NewFixture(t, config, bridgetest.Zwave)
	synctest.Wait()
	port, err := f.Consumer(1, 0).Open("garage-zwave", client.PortOptions{Assist: session.AssistBoth})
	if err != nil {
		t.Fatal(err)
	}
	return &zwaveFixture{t, f, port}
}

// wants fails the test unless the program reads exactly want within a second.
func (z *zwaveFixture) wants(what, want string) {
	z.t.Helper()
	have := ""
	for buf := make([]byte, 512); ; {
		_ = z.port.SetReadTimeout(time.Second)
		n, err := z.port.Read(buf)
		if err != nil {
			z.t.Fatalf("%s: Read failed: %v", what, err)
		}
		if n == 0 {
			break
		}
		have += string(buf[:n])
	}
	if have != want {
		z.t.Errorf("%s: the program has %x, want %x", what, have, want)
	}
}

func (z *zwaveFixture) writes(text string) {
	z.t.Helper()
	if _, err := z.port.Write([]byte(text)); err != nil {
		z.t.Fatal(err)
	}
}

// gets fails the test unless the stick has received exactly want.
func (z *zwaveFixture) gets(what, want string) {
	z.t.Helper()
	to := z.fixture.Port(bridgetest.Zwave.Path).ToDevice
	have, err := bridgetest.ReadExactly(to, to.Len())
	if err != nil || string(have) != want {
		z.t.Errorf("%s: the stick was sent %x, %v, want %x", what, have, err, want)
	}
}

func (z *zwaveFixture) says(text string) {
	z.t.Helper()
	if _, err := z.fixture.Port(bridgetest.Zwave.Path).FromDevice.Write([]byte(text)); err != nil {
		z.t.Fatal(err)
	}
	synctest.Wait()
}

// reach restores or cuts the network between the consumer and the owner.
func (z *zwaveFixture) reach(there bool) {
	z.fixture.Set(func() { z.fixture.Down = !there })
	if there {
		z.fixture.Changed()
		synctest.Wait()
	} else {
		z.fixture.Cut()
	}
}

// TestAssistOutage checks that no commands or stick frames are lost in an outage that ends before the program
// times out. Older commands must never reach the stick.
func TestAssistOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		z := newZwaveFixture(t, publish.Config{})
		defer z.fixture.Close()
		z.writes(zwaveAsk)
		z.wants("a question", zwaveACK)
		z.gets("a question", zwaveAsk)
		z.says(zwaveACK + zwaveHome)
		z.gets("an answer", zwaveACK)
		z.wants("an answer", zwaveHome)
		z.writes(zwaveACK)

		z.reach(false)
		z.writes(zwaveOpen + zwaveAsk)
		z.wants("in an outage", zwaveACK+zwaveACK)
		z.says(zwaveHome)
		z.gets("in an outage", zwaveACK)
		time.Sleep(30 * time.Second)
		z.reach(true)
		time.Sleep(time.Second)
		z.gets("after 30 s", zwaveOpen) // zwaveAsk has expired, since its timeout is only 10 s
		z.says(zwaveACK)
		z.wants("after 30 s", zwaveHome)

		z.reach(false)
		z.writes(zwaveOpen)
		z.wants("in a long outage", zwaveACK)
		time.Sleep(time.Minute)
		z.reach(true)
		time.Sleep(time.Second)
		z.gets("after a minute", "")
		z.writes(zwaveAsk)
		z.gets("the next question", zwaveAsk)
		z.wants("the next question", zwaveACK)
		if s := z.port.Status(); s.Assist.String() != "on" || s.Resumed != 2 {
			t.Errorf("status = %+v, want the assist on and 2 resumes", s)
		}
	})
}

// TestAssistUnplugged: while the stick is unplugged, the program's frames are not acknowledged,
// and they never reach a stick that is plugged in later.
func TestAssistUnplugged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		z := newZwaveFixture(t, publish.Config{})
		defer z.fixture.Close()
		z.fixture.Unplug()
		time.Sleep(time.Second)
		z.writes(zwaveOpen)
		z.wants("while the stick is away", "")
		z.fixture.Plug(bridgetest.Zwave)
		time.Sleep(20 * time.Second)
		z.gets("the stick is back", "")
		z.writes(zwaveAsk)
		z.gets("the stick is back", zwaveAsk)
		z.wants("the stick is back", zwaveACK)
	})
}

// TestAssistBootLoader checks that XMODEM traffic passes unchanged, even after the owner restarts.
func TestAssistBootLoader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		z := newZwaveFixture(t, publish.Config{})
		defer z.fixture.Close()

		const menu, block = "\r\nGecko Bootloader v1.12.1\r\n", "\x01\x05\xfaabcdefgh"
		z.says(menu)
		z.wants("the menu", menu)

		for range 2 {
			z.writes("1")
			z.gets("a choice", "1")
			z.says("C")
			z.writes(block)
			z.gets("a block", block)
			z.says(zwaveACK)
			z.wants("what the boot loader says", "C"+zwaveACK)
			z.fixture.RestartOwner(publish.Config{})
			time.Sleep(5 * time.Second)
		}

		if s := z.port.Status(); s.Assist.String() != "off" {
			t.Errorf("assist = %v, want off", s.Assist)
		}
	})
}

// TestAssistRefused checks that the consumer does not assist if the owner refuses to.
func TestAssistRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		shared := bridgetest.Refusing()
		shared.Policy.Rules[0].Busy = "share"
		z := newZwaveFixture(t, shared)
		defer z.fixture.Close()
		z.writes(zwaveAsk)
		z.wants("a question", "")
		z.gets("a question", zwaveAsk)
		z.says(zwaveACK + zwaveHome)
		z.wants("an answer", zwaveACK+zwaveHome)
		if s := z.port.Status(); s.Assist.String() != "refused" {
			t.Errorf("assist = %v, want refused", s.Assist)
		}
	})
}

// TestAssistResetACK simulates a stick with SDK 7.19, which corrupts the ACK for the soft reset that Z-Wave JS
// sends at startup. The assist must stay on and must not repeat the reset.
func TestAssistResetACK(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		z := newZwaveFixture(t, publish.Config{})
		defer z.fixture.Close()
		const reset = "\x01\x03\x00\x08\xf4"
		z.writes(reset)
		z.wants("a reset", zwaveACK)
		z.says("\x86\x00" + zwaveHome)
		z.wants("after the reset", zwaveHome)
		time.Sleep(10 * time.Second)
		z.gets("after the reset", reset+zwaveACK)
		z.reach(false)
		z.writes(zwaveOpen)
		z.wants("in an outage", zwaveACK)
		if s := z.port.Status(); s.Assist.String() != "on" {
			t.Errorf("assist = %v, want on", s.Assist)
		}
	})
}

// TestAssistGivenUp checks that an aborted command is dropped once the program sends another frame. The CommonJS
// build of Z-Wave JS treats a command as failed when it aborts it after 10 s.
func TestAssistGivenUp(t *testing.T) {
	const abort = "\x01\x03\x00\x16\xea"
	for what, row := range map[string]struct{ next, want string }{
		"the program still waits": {"", zwaveOpen},
		"the program has gone on": {zwaveAsk, zwaveAsk},
	} {
		t.Run(what, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				z := newZwaveFixture(t, publish.Config{})
				defer z.fixture.Close()

				z.reach(false)
				z.writes(zwaveOpen)
				time.Sleep(10 * time.Second)
				z.writes(abort)
				z.writes(row.next)
				time.Sleep(5 * time.Second)

				z.reach(true)
				time.Sleep(time.Second)
				z.gets("after 15 s", row.want)
			})
		})
	}
}

// TestAssistLostSession checks that a command lost in an owner restart is promptly reported as failed, so that the
// program can retry. The agent itself must not resend it.
func TestAssistLostSession(t *testing.T) {
	const (
		abort    = "\x01\x03\x00\x16\xea"
		willSend = "\x01\x04\x01\x13\x01\xe8"
		cannot   = "\x01\x04\x01\x13\x00\xe9"
		sent     = "\x01\x05\x00\x13\x01\x00\xe8"
		failed   = "\x01\x16\x00\x13\x01\x02\x00\x00\x00\x7f\x7f\x7f\x7f\x7f\x00\x00\x00\x00\x00\x00\x00\x00\x00\x86"
	)

	for what, row := range map[string]struct {
		stick, program string // sent by each side after the command
		away           time.Duration
		want           string
	}{
		"no answer":               {want: cannot},
		"the first answer":        {stick: willSend, want: failed},
		"both answers":            {stick: willSend + sent},
		"aborted":                 {program: abort, want: failed},
		"the program has gone on": {program: abort + zwaveAsk},
		"given up":                {away: 41 * time.Second},
	} {
		t.Run(what, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				z := newZwaveFixture(t, publish.Config{})
				defer z.fixture.Close()
				z.writes(zwaveOpen)
				z.wants("the command", zwaveACK)
				z.says(zwaveACK + row.stick)
				z.wants("the stick's answers", row.stick)

				z.reach(false)
				z.writes(row.program)
				z.wants("in the outage", strings.Repeat(zwaveACK, strings.Count(row.program, "\x01")))
				z.fixture.RestartOwner(publish.Config{})
				time.Sleep(row.away)
				z.reach(true)
				time.Sleep(3 * time.Second)

				z.wants("in the new session", row.want)
				z.gets("in the new session", "")
				z.writes(zwaveOpen)
				z.wants("the repeated command", zwaveACK)
				z.gets("the repeated command", zwaveOpen)
			})
		})
	}
}
