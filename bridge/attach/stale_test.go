package attach_test

import (
	"bytes"
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/identity"
)

// lockRule is the rule of a device that must not get late commands.
var lockRule = profile.Rule{MaxStale: time.Second, Hold: 2 * time.Minute}

var eachListener = map[string]client.AttachmentSpec{
	"tcp":     anyTCPPort,
	"never":   tcpPortWith(client.HangupNever),
	"shared":  {Device: "lab", TCP: anyTCPPort.TCP, Busy: profile.BusyShare},
	"rfc2217": {Device: "lab", RFC2217: anyTCPPort.TCP},
}

// onEachListener runs test against each kind of listener.
func onEachListener(t *testing.T, rule profile.Rule, test func(*testing.T, *virtualFixture)) {
	for name, spec := range eachListener {
		t.Run(name, func(t *testing.T) { onVirtualFixtureWith(t, rule, spec, test) })
	}
}

func (b *virtualFixture) write(program net.Conn, command string, pause time.Duration) {
	b.t.Helper()
	if _, err := program.Write([]byte(command)); err != nil {
		b.t.Fatalf("write %.20q: %v", command, err)
	}
	time.Sleep(pause)
}

// wantDelivery lets the device read for 20 s, and checks what it gets and how many bytes count as lost.
func (b *virtualFixture) wantDelivery(want string, wantLost int) {
	b.t.Helper()
	var got []byte
	for range 400 {
		time.Sleep(50 * time.Millisecond)
		got = append(got, b.atDevice()...)
	}

	if string(got) != want {
		b.t.Errorf("the device got %.40q (%d bytes), want %.40q (%d bytes)", got, len(got), want, len(want))
	}
	if lost := int(b.status().Lost); lost != wantLost {
		b.t.Errorf("%d bytes count as lost, want %d", lost, wantLost)
	}
}

// A program reconnects in an outage, and waits behind its own earlier connection. With max_stale, only its fresh
// command arrives. Without it, all commands do.
func TestStaleCommandAfterReconnect(t *testing.T) {
	for limit, want := range map[time.Duration]string{time.Second: "fresh", 0: "first,unlock,fresh"} {
		t.Run(fmt.Sprint("max_stale ", limit), func(t *testing.T) {
			onEachListener(t, profile.Rule{MaxStale: limit, Hold: time.Minute}, func(t *testing.T, b *virtualFixture) {
				first := b.connectForLong()
				b.beginOutage()
				b.write(first, "first,", time.Second)
				_ = first.Close()
				time.Sleep(6 * time.Second)

				second := b.connectForLong()
				defer second.Close()
				b.write(second, "unlock,", 30*time.Second)
				b.write(second, "fresh", 100*time.Millisecond)
				b.endOutage()

				b.wantDelivery(want, len("first,unlock,fresh")-len(want))
			})
		})
	}
}

// A script connects for each command, during an outage that began before its first session. No command arrives,
// and each one counts as lost.
func TestStaleCommandsOfScript(t *testing.T) {
	for _, commands := range []int{1, 14} {
		onEachListener(t, lockRule, func(t *testing.T, b *virtualFixture) {
			b.beginOutage()
			for range commands {
				script := b.connect()
				b.write(script, "unlock", 0)
				_ = script.Close()
				time.Sleep(2 * time.Second)
			}
			b.endOutage()

			b.wantDelivery("", commands*len("unlock"))
		})
	}
}

// A script's last command is fresh at the end of an outage. It must not wait while each earlier connection gets a
// session over a slow link.
func TestStaleConnectionsDelayNoCommand(t *testing.T) {
	onVirtualFixtureWith(t, lockRule, anyTCPPort, func(t *testing.T, b *virtualFixture) {
		b.bridge.Set(func() {
			b.bridge.Serve = func(conn net.Conn) {
				time.Sleep(300 * time.Millisecond)
				_ = b.publisher.Serve(b.bridge.OwnerCtx, conn, identity.NodeID{1})
			}
		})

		const commands = 12
		b.beginOutage()
		for range commands {
			time.Sleep(time.Second)
			script := b.connect()
			b.write(script, "unlock", 0)
			_ = script.Close()
		}
		b.endOutage()

		time.Sleep(time.Second)
		if got := b.atDevice(); got != "unlock" {
			t.Errorf("within a second the device got %q, want the last command", got)
		}
		b.wantDelivery("", (commands-1)*len("unlock"))
	})
}

// In an outage, one script switches RTS on, and the next one switches it off. max_stale must not drop the second.
func TestStaleClientStillLowersRTS(t *testing.T) {
	const (
		negotiate = "\xff\xfb\x2c"
		rtsOn     = "\xff\xfa\x2c\x05\x0b\xff\xf0"
		rtsOff    = "\xff\xfa\x2c\x05\x0c\xff\xf0"
	)
	onVirtualFixtureWith(t, lockRule, client.AttachmentSpec{Device: "lab", RFC2217: anyTCPPort.TCP}, func(t *testing.T, b *virtualFixture) {
		first := b.connectForLong()
		b.beginOutage()
		b.write(first, negotiate+rtsOff+rtsOn, time.Second)
		_ = first.Close()
		second := b.connect()
		b.write(second, negotiate+"unlock"+rtsOff, 0)
		_ = second.Close()
		time.Sleep(5 * time.Second)
		b.endOutage()

		b.wantDelivery("", len("unlock"))
		if on, _ := (virtualStick{b.bridge}).port().Modem(); on.Has(line.RTS) {
			t.Errorf("%v are on, want RTS off", on)
		}
	})
}

// A command is written byte by byte during an outage that lasts about as long as max_stale. It must arrive whole
// or not at all.
func TestWaitingCommandIsNotCut(t *testing.T) {
	results := map[string]int{}
	for rest := 700 * time.Millisecond; rest < 1100*time.Millisecond; rest += 20 * time.Millisecond {
		onVirtualFixtureWith(t, lockRule, client.AttachmentSpec{Device: "lab", RFC2217: anyTCPPort.TCP}, func(t *testing.T, b *virtualFixture) {
			b.beginOutage()
			program := b.connectForLong()
			defer program.Close()
			for _, letter := range "unlock" {
				b.write(program, string(letter), 10*time.Millisecond)
			}

			time.Sleep(rest)
			b.endOutage()
			time.Sleep(5 * time.Second)
			results[b.atDevice()]++
		})
	}

	if len(results) != 2 || results[""] == 0 || results["unlock"] == 0 {
		t.Errorf("the device got %v, want sometimes the whole command and otherwise nothing", results)
	}
}

// A program writes more than the session can buffer. The excess becomes stale during an outage, but not while it
// waits for a slow device.
func TestAgeBehindFullSendBuffer(t *testing.T) {
	upload := string(bytes.Repeat([]byte("x"), session.DefaultWindow+50_000))

	onEachListener(t, lockRule, func(t *testing.T, b *virtualFixture) {
		program := b.connectForLong()
		defer program.Close()
		b.write(program, upload, time.Minute)
		b.wantDelivery(upload, 0)

		b.beginOutage()
		b.write(program, upload, 10*time.Second)
		b.endOutage()
		time.Sleep(time.Second)
		b.write(program, "fresh", 0)
		b.wantDelivery("fresh", len(upload))
	})
}

// With "busy: wait" on the attachment, a command does not age while another client has the device.
func TestWaitForOtherClientAddsNoAge(t *testing.T) {
	spec := anyTCPPort
	spec.Busy = profile.BusyWait
	onVirtualFixtureWith(t, lockRule, spec, func(t *testing.T, b *virtualFixture) {
		first, second := b.connectForLong(), b.connectForLong()
		defer second.Close()
		b.write(second, "command", time.Minute)
		_ = first.Close()

		b.wantDelivery("command", 0)
	})
}

// A client's close excuses only the wait of the other clients. Its own command has waited for the network.
func TestClosingClientDoesNotExcuseItself(t *testing.T) {
	spec := anyTCPPort
	spec.Busy = profile.BusyWait
	onVirtualFixtureWith(t, lockRule, spec, func(t *testing.T, b *virtualFixture) {
		b.beginOutage()
		program := b.connect()
		b.write(program, "unlock", 8*time.Second)
		_ = program.Close()
		b.endOutage()

		b.wantDelivery("", len("unlock"))
	})
}

// With "busy: wait" in the rule, an RFC 2217 client's early command does not age while another host has the device.
func TestWaitForOtherHostAddsNoAge(t *testing.T) {
	rule := lockRule
	rule.Busy = profile.BusyWait
	spec := client.AttachmentSpec{Device: "lab", RFC2217: anyTCPPort.TCP, Hangup: client.HangupNever}
	for _, wait := range []time.Duration{2 * time.Second, 10 * time.Second} {
		onVirtualFixtureWith(t, rule, spec, func(t *testing.T, b *virtualFixture) {
			other := b.bridge.DialOwner(session.Open{Device: "lab", ID: session.ID{2}})
			program := b.connect()
			defer program.Close()
			b.write(program, "command", wait)
			other.Close()

			b.wantDelivery("command", 0)
		})
	}
}

// A Z-Wave frame waits behind an earlier connection. The assist must not acknowledge it, which would extend its limit.
func TestAssistGetsNoStaleFrame(t *testing.T) {
	spec := anyTCPPort
	spec.Assist = client.AssistZWave
	onVirtualFixtureWith(t, lockRule, spec, func(t *testing.T, b *virtualFixture) {
		first := b.connectForLong()
		b.beginOutage()
		b.write(first, zwaveAsk, 8*time.Second)
		_ = first.Close()

		second := b.connectForLong()
		defer second.Close()
		b.write(second, zwaveAsk, 3*time.Second)
		b.endOutage()
		b.wantDelivery("", 2*len(zwaveAsk))

		_ = second.SetReadDeadline(time.Now().Add(time.Second))
		if got, err := bridgetest.ReadExactly(second, 1); err == nil {
			t.Errorf("the program got %q, want no acknowledgement", got)
		}
	})
}

// A program reopens a virtual USB stick in an outage. Most of its bytes wait in the driver, and are stale too.
func TestStaleBytesInUSBDriver(t *testing.T) {
	withUSBFixture(t, lockRule, bridgetest.Pinned, func(t *testing.T, w *usbFixture) {
		tty := w.tty()
		tty.open()
		time.Sleep(time.Second)
		w.Set(func() { w.Down = true })
		w.Cut()
		mustWrite(t, tty, []byte("first"))
		tty.close()
		tty.open()

		time.AfterFunc(10*time.Second, func() { w.Set(func() { w.Down = false }) })
		for _, size := range []int{6, 6, 256, 256, 40} {
			mustWrite(t, tty, make([]byte, size))
			time.Sleep(50 * time.Millisecond) // the driver is slow to submit its next write
		}
		mustWrite(t, tty, []byte("fresh"))
		time.Sleep(time.Second)

		toDevice := w.port().ToDevice
		if got, _ := bridgetest.ReadExactly(toDevice, toDevice.Len()); string(got) != "fresh" {
			t.Errorf("the device got %.40q, want only the fresh command", got)
		}
	})
}

// A Go program's Write is blocked by a full send buffer during an outage. None of its bytes may arrive.
func TestStaleWriteOfGoPort(t *testing.T) {
	onVirtualFixtureWith(t, lockRule, anyTCPPort, func(t *testing.T, b *virtualFixture) {
		port, err := b.client.OpenPort(t.Context(), "lab", client.PortOptions{})
		if err != nil {
			t.Fatal(err)
		}
		defer port.Close()

		const size = session.DefaultWindow + 50_000
		b.beginOutage()
		time.AfterFunc(10*time.Second, b.endOutage)
		mustWrite(t, port, make([]byte, size))
		mustWrite(t, port, []byte("fresh"))

		b.wantDelivery("fresh", 0)
		if lost := port.Losses().ToDevice; lost != size {
			t.Errorf("the port counts %d bytes as lost, want %d", lost, size)
		}
	})
}

// A program reconnects to a shared port before the agent has read all the data of its first connection. The data
// must stay in order.
func TestOrderAcrossReconnectOnSharedPort(t *testing.T) {
	spec := anyTCPPort
	spec.Busy = profile.BusyShare
	onVirtualFixture(t, spec, func(t *testing.T, b *virtualFixture) {
		first := b.connectForLong()
		b.write(first, "hello", time.Second)
		b.beginOutage()
		upload := string(bytes.Repeat([]byte("x"), session.DefaultWindow+50_000))
		b.write(first, upload, time.Second)
		_ = first.Close()

		second := b.connectForLong()
		defer second.Close()
		b.write(second, "last", time.Second)
		b.endOutage()

		b.wantDelivery("hello"+upload+"last", 0)
	})
}
