package attach_test

import (
	"bytes"
	"io"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/tests/wait"
)

// After an outage, the owner's whole buffer arrives before a shared client reads any of it.
func TestSharedClientCatchesUpAfterOutage(t *testing.T) {
	b := newFixtureOf(t, 0, profile.Rule{Hold: time.Hour})
	// The owner flushes the port when it opens it. Until a Read of the stick sees that, each Write waits for 0.5 s.
	go func() { _, _ = io.Copy(io.Discard, b.stick) }()

	_, dial := b.attachAs(client.KindTCP, shared)
	conn := dial()
	wait.Until(t, "a session", func() bool { return b.status().State == use.Connected })
	b.sendFromDevice("go", conn)

	b.reach(false, true)
	wait.Until(t, "the outage", func() bool { return b.status().State != use.Connected })
	sent := bridgetest.Noise(1, 3<<20)
	if _, err := b.stick.Write(sent); err != nil {
		t.Fatal(err)
	}

	b.reach(true, false)
	wait.Until(t, "the owner's buffer", func() bool {
		s := b.status()
		return s.Received > uint64(len(sent)) || s.ClientsDropped > 0
	})
	if got, err := bridgetest.ReadExactly(conn, len(sent)); err != nil || !bytes.Equal(got, sent) {
		t.Errorf("the client did not receive the device's bytes: %v", err)
	}
}
