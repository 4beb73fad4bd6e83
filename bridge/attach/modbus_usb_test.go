package attach_test

import (
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/internal/protocol/modbus"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
)

func onUSBBus(t *testing.T, test func(*testing.T, *usbFixture)) {
	withUSBFixture(t, profile.Rule{Protocol: profile.ProtocolModbus, Hold: time.Minute}, bridgetest.Pinned, test)
}

// polls sends a read request, checks that it is the next thing the device receives, and checks that the response
// arrives.
func (w *usbFixture) polls(t *testing.T, address byte) {
	t.Helper()
	mustWrite(t, w.tty(), readOf(address))
	wantRead(t, w.port().ToDevice, readOf(address))
	mustWrite(t, w.port().FromDevice, valueOf(address))
	wantRead(t, w.tty(), valueOf(address))
}

// A program sets line settings that differ from the rule's, and toggles RTS around each request during an outage.
// The bus must keep its settings and modem lines, and get none of the old requests.
func TestModbusOverUSB(t *testing.T) {
	onUSBBus(t, func(t *testing.T, w *usbFixture) {
		tty := w.tty()
		tty.open()
		tty.tcsetattr(line.Settings{Baud: 9600, DataBits: 8})
		w.polls(t, 1)

		w.Set(func() { w.Down = true })
		w.Cut()
		for range 200 {
			tty.request(1, 0x0202, 0)
			mustWrite(t, tty, modbus.Seal([]byte{1, 6, 0, 1, 0, 2}))
			tty.request(1, 0x0200, 0)
			<-time.After(100 * time.Millisecond)
		}
		<-time.After(time.Second)

		w.Set(func() { w.Down = false })
		<-time.After(5 * time.Second)
		w.polls(t, 2)
		w.wantOutputs()
		if all := w.attacher.Problems(); len(all) != 1 || !strings.Contains(all[0], "the Modbus bus keeps 19200n81") {
			t.Errorf("problems = %q, want one saying that the bus keeps 19200n81", all)
		}
	})
}

// During an outage, a second program's request is queued behind the data of one that has closed. Neither request
// may reach the device late.
func TestModbusRequestBehindAClosedProgram(t *testing.T) {
	onUSBBus(t, func(t *testing.T, w *usbFixture) {
		tty := w.tty()
		w.Set(func() { w.Down = true })
		for i := range byte(2) {
			tty.open()
			w.Running.Go(func() { _, _ = tty.Write(modbus.Seal([]byte{1, 6, 0, i, 0, 2})) })
			if <-time.After(time.Second); i == 0 {
				tty.close()
			}
		}
		w.Set(func() { w.Down = false })
		<-time.After(5 * time.Second)
		w.polls(t, 3)
	})
}
