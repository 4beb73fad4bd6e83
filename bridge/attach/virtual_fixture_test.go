package attach_test

import (
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/attach"
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
)

// virtualFixture is a fixture with one listening attachment, in virtual time. Its tests must wait with synctest.Wait
// and time.Sleep instead of package wait.
type virtualFixture struct {
	*fixture
	bridge   *bridgetest.Fixture
	listener *virtualListener
}

var anyTCPPort = client.AttachmentSpec{Device: "lab", TCP: "127.0.0.1:0"}

// onVirtualFixture runs test in a synctest bubble. spec is a listening attachment of "lab".
func onVirtualFixture(t *testing.T, spec client.AttachmentSpec, test func(*testing.T, *virtualFixture)) {
	onVirtualFixtureWith(t, profile.Rule{}, spec, test)
}

// onVirtualFixtureWith is onVirtualFixture for a device with a rule.
func onVirtualFixtureWith(t *testing.T, rule profile.Rule, spec client.AttachmentSpec, test func(*testing.T, *virtualFixture)) {
	synctest.Test(t, func(t *testing.T) {
		rule.Match, rule.Name = profile.Match{VID: bridgetest.Pinned.Hardware.VID}, "lab"
		f := bridgetest.NewFixture(t, publish.Config{Policy: profile.Policy{Rules: []profile.Rule{rule}}}, bridgetest.Pinned)
		defer f.Close()

		test(t, attachVirtually(t, f, spec))
	})
}

// attachVirtually starts a consumer of f with one listening attachment. The options change its configuration.
func attachVirtually(t *testing.T, f *bridgetest.Fixture, spec client.AttachmentSpec, options ...func(*attach.Config)) *virtualFixture {
	uses := f.Uses(1, 0)
	config := attach.Config{Resolve: uses.Resolve, Watch: uses.Watch, Dial: uses.Dial, Logger: f.Logger("consumer")}
	for _, change := range options {
		change(&config)
	}

	b := &virtualFixture{
		fixture: &fixture{t: t, stick: virtualStick{f}, publisher: f.Publisher, attacher: attach.New(config), client: bridgetest.ClientOf(config)},
		bridge:  f, listener: newVirtualListener(),
	}

	s, err := b.attacher.Attach(spec, attach.Requester{})
	if err != nil {
		t.Fatal(err)
	}
	b.attacher.ListenOn(s.ID, b.listener)
	f.Running.Go(func() {
		if err := b.attacher.Run(f.Ctx); err != nil {
			t.Error(err)
		}
	})
	synctest.Wait()
	return b
}

// virtualTimeout is the I/O timeout for clients and the fake device. It is shorter than the hold time.
const virtualTimeout = 10 * time.Second

// connect connects a client, and returns when the agent has reacted.
func (b *virtualFixture) connect() net.Conn {
	b.t.Helper()
	conn, err := b.listener.dial(b.t)
	if err != nil {
		b.t.Fatal(err)
	}
	_ = conn.SetDeadline(time.Now().Add(virtualTimeout))
	synctest.Wait()
	return conn
}

// probe connects, sends nothing for the given time, and closes.
func (b *virtualFixture) probe(silent time.Duration) {
	b.t.Helper()
	conn := b.connect()
	time.Sleep(silent)
	_ = conn.Close()
	synctest.Wait()
}

// virtualStick is the device's end of the most recently opened port.
type virtualStick struct{ bridge *bridgetest.Fixture }

func (s virtualStick) port() (p *bridgetest.Port) {
	s.bridge.Set(func() { p = s.bridge.Ports[bridgetest.Pinned.Path] })
	return p
}

func (s virtualStick) Read(p []byte) (int, error) {
	for began := time.Now(); time.Since(began) < virtualTimeout; time.Sleep(time.Millisecond) {
		if port := s.port(); port != nil && port.ToDevice.Len() > 0 {
			return port.ToDevice.Read(p)
		}
	}
	return 0, os.ErrDeadlineExceeded
}

func (s virtualStick) Write(p []byte) (int, error) { return s.port().FromDevice.Write(p) }

func (virtualStick) Close() error { return nil }
