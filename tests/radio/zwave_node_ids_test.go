package radio

import (
	"net"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/traffic"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestZWaveNodeIDsOverRestart reconnects a TCP client after a restart of the agent, as Z-Wave JS does. The stick must
// get the client's earlier choice of 16-bit node IDs before its next command.
func TestZWaveNodeIDsOverRestart(t *testing.T) {
	const (
		address = "127.0.0.1:6639"
		ack     = "\x06"
		set16   = "\x01\x05\x00\x0b\x80\x02\x73"
		isSet   = "\x01\x05\x01\x0b\x80\x01\x71"
		askHome = "\x01\x03\x00\x20\xdc"
	)
	t.Parallel()
	lab.NeedRoot(t)

	host, stick := lab.NewNetwork(t, "shed").Host("shed"), lab.NewTTY(t)
	rule := lab.Settings{"match": lab.Settings{"path": stick.Path}, "name": "stick", "kind": "zwave"}
	agent := lab.StartAgent(t, host, "shed", lab.NewSecret(t), lab.Settings{"devices": lab.Settings{"publish": "listed", "rules": []lab.Settings{rule}}})
	agent.WaitDevice("stick")
	agent.MustRun("attach", "stick", "--tcp", address)

	connect := func() (conn net.Conn) {
		agent.WaitAttachment(address, client.AttachmentReady)
		if err := host.Do(func() (err error) { conn, err = net.Dial("tcp", address); return err }); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = conn.Close() })
		_ = conn.SetDeadline(time.Now().Add(wait.Limit))
		return conn
	}
	wantAtStick := func(want string) {
		t.Helper()
		if got := traffic.ReadThrough(t, stick, want); got != want {
			t.Fatalf("the stick received %x, want %x", got, want)
		}
	}

	program := connect()
	traffic.SendText(t, program, set16)
	wantAtStick(set16)
	traffic.SendText(t, stick, ack+isSet)
	traffic.ReadThrough(t, program, ack+isSet)

	agent.Stop()
	agent.Start()
	agent.WaitDevice("stick")

	traffic.SendText(t, connect(), askHome)
	wantAtStick(set16)
	traffic.SendText(t, stick, ack+isSet)
	wantAtStick(ack + askHome)
}
