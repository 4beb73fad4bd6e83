package agent_test

import (
	"bytes"
	"io"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/meshtest"
	"github.com/serialspan/serialspan/tests/scope"
)

// sendIfRead makes the stick send p. It returns false if the port is closed, or still has unread bytes.
func (s *stick) sendIfRead(p []byte) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.port == nil || len(s.port.buf) > 0 {
		return false
	}

	s.port.buf = bytes.Clone(p)
	s.changed.Broadcast()
	return true
}

// Both hosts declare each other dead in such an outage, but the session and its buffer must outlast that.
func TestLoggerLosesNothingInALongOutage(t *testing.T) {
	seconds := 6 * 60
	if scope.IsFullSize(t) {
		seconds = 55 * 60
	}

	synctest.Test(t, func(t *testing.T) {
		f, s := newClusterFixture(t, meshtest.Link{Delay: time.Millisecond}), newStick()
		s.plug("shed")
		shed := s.node("shed", nil)
		publish := shed.change
		shed.change = func(c *configs.Config) {
			publish(c)
			c.Devices.Rules[0].Line, c.Devices.Rules[0].Hold = "9600n81", time.Hour
		}
		f.start(shed)
		desk := f.start(&node{name: "desk", join: []string{shed.addr.String()}})
		f.net.WaitFor(5*time.Second, "the stick at the desk", desk.resolves("stick"))

		uses := desk.ProgramUses(1000, "stick")
		port, err := client.New(client.Config{Sessions: &uses}).OpenPort(t.Context(), "stick", client.PortOptions{})
		if err != nil {
			t.Fatal(err)
		}
		defer port.Close()

		const perSecond = 960
		sent := make([]byte, perSecond*seconds)
		_, _ = rand.NewChaCha8([32]byte{}).Read(sent)
		one, other := []*meshtest.Node{{Addr: shed.addr}}, []*meshtest.Node{{Addr: desk.addr}}
		f.net.Cut(one, other)
		for i := range seconds {
			if !s.sendIfRead(sent[i*perSecond:][:perSecond]) {
				t.Fatalf("the agent has stopped reading the port after %d s", i)
			}
			time.Sleep(time.Second)
		}
		f.net.Heal(one, other)

		got := make([]byte, len(sent))
		if n, err := io.ReadFull(port, got); err != nil || !bytes.Equal(got, sent) {
			t.Errorf("read %d bytes and %v, want exactly the %d that the logger sent", n, err, len(sent))
		}
		if gaps := port.Status().Gaps; gaps != 0 {
			t.Errorf("got %d gaps, want none", gaps)
		}

		time.Sleep(10 * time.Second)
		if all := append(problems(shed), problems(desk)...); len(all) > 0 {
			t.Errorf("problems after the outage = %q, want none", all)
		}
	})
}

func TestLoggerLosesNothingInALongOutageAtFullSize(t *testing.T) {
	TestLoggerLosesNothingInALongOutage(t)
}
