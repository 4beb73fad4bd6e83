package attach_test

import (
	"path/filepath"
	"testing"

	"github.com/serialspan/serialspan/bridge/attach"
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/registry"
	"github.com/serialspan/serialspan/tests/wait"
)

// A program closes and reopens the PTY while the owner is unreachable. Its own old session must not cause it to be
// refused as busy.
func TestReopenedWhileAway(t *testing.T) {
	b := newFixture(t, 0)
	b.publisher.Update(profile.Policy{Rules: []profile.Rule{{Match: profile.Match{Path: b.path}, Name: "lab", Busy: profile.BusyRefuse}}})
	link := filepath.Join(t.TempDir(), "tty")
	if _, err := b.attacher.Attach(client.AttachmentSpec{Device: "lab", PTY: client.File{Link: link}}, attach.Requester{}); err != nil {
		t.Fatal(err)
	}

	app := openTTY(t, link)
	b.await(registry.StateInUse)
	exchange(t, app, b.stick, nil, []byte("fro"), func() {}) // write nothing, or the close would wait for delivery

	b.reach(false, true)
	_ = app.Close()
	state := func() use.State { return b.attacher.Statuses()[0].State }
	wait.Until(b.t, "the application's close is seen", func() bool { return state() == use.Ready })
	wait.Until(b.t, "the owner holds the session", func() bool {
		held := b.publisher.Sessions()
		return len(held) == 1 && !held[0].Connected
	})

	app = openTTY(t, link)
	b.reach(true, false)
	wait.Until(b.t, "the attachment is connected", func() bool { return state() == use.Connected })
	exchange(t, app, b.stick, []byte("to"), []byte("fro"), func() {})
	_ = app.Close()
}
