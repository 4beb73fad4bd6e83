package attach_test

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/attach"
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/registry"
)

// A radio without USB IDs gets its profile through the kind in its rule. The profile's max_stale must then drop
// old commands after an outage.
func TestKindOfRule(t *testing.T) {
	const stale = 50 * time.Millisecond
	b := newFixtureOf(t, 0, profile.Rule{Kind: "zwave"}, profile.Profile{Name: "zwave", Kind: "zwave", MaxStale: stale})
	link := filepath.Join(t.TempDir(), "tty")
	if _, err := b.attacher.Attach(client.AttachmentSpec{Device: "lab", PTY: client.File{Link: link}}, attach.Requester{}); err != nil {
		t.Fatal(err)
	}

	app := openTTY(t, link)
	defer func() { _ = app.Close() }()
	b.await(registry.StateInUse)
	exchange(t, app, b.stick, []byte("to"), []byte("fro"), func() {})

	b.reach(false, true)
	<-time.After(2 * stale) // keeps this write out of the previous burst
	if _, err := app.Write([]byte("old ")); err != nil {
		t.Fatal(err)
	}
	<-time.After(2 * stale)

	b.reach(true, false)
	b.resumed()
	if _, err := app.Write([]byte("new ")); err != nil {
		t.Fatal(err)
	}
	if have, err := bridgetest.ReadExactly(b.stick, 4); err != nil || string(have) != "new " {
		t.Errorf("after the outage the radio got %q, %v, want only the new command", have, err)
	}
}
