package usbip

import (
	"bytes"
	"time"

	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/tests/internal/usbip/chip"
)

// FTDI requests that package chip does not decode, and related values (ftdi_sio.h).
const (
	ftdiOut          = 0x40 // request types: vendor, device
	ftdiIn           = 0xc0
	ftdiReset        = 0
	ftdiGetModem     = 5
	ftdiSetEventChar = 6
	ftdiSetLatency   = 9
	ftdiGetLatency   = 10

	ftdiPurgeSent = 2     // ftdiReset value that keeps the data waiting for the host
	ftdiEventOn   = 0x100 // enable bit in the ftdiSetEventChar value
	ftdiPacket    = 64    // bulk packet size in bytes
	ftdiStatus    = 2     // modem and line status bytes at the start of each packet
	ftdiLatency   = 16    // default latency timer in ms
	ftdiIdle      = 0x60  // line status: transmitter empty
	ftdiReserved  = 0x01  // fixed low nibble of the modem status
)

// ftdi emulates the FT232B's latency timer, which delays short responses (AN232B-04, section 3.3). A packet is
// sent to the host when it holds 62 bytes, when it contains the event character, when a modem line changes, or
// when the timer expires. Each packet restarts the timer.
//
// A real chip sends a status-only packet whenever the timer expires without data. The emulation does so only to
// complete a read that already has data, because the driver ignores the others and 1000 per second would slow down
// a VM. The timer keeps running as if they had been sent.
type ftdi struct {
	latency  time.Duration
	event    int // event character, or -1 if disabled
	packet   time.Time
	due      bool // the timer has expired with data pending
	gathered []byte
	timer    *time.Timer // non-nil while data is waiting for the timer
}

func (f *ftdi) reset() {
	f.stop()
	*f = ftdi{latency: ftdiLatency * time.Millisecond, event: -1, packet: time.Now()}
}

func (f *ftdi) stop() {
	if f.timer != nil {
		f.timer.Stop()
		f.timer = nil
	}
}

// Latency returns the latency timer of an FT232B, as the driver set it.
func (d *Device) Latency() time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.ftdi.latency
}

func (d *Device) setFTDI(setup chip.Setup) {
	if setup.RequestType != ftdiOut {
		return
	}
	switch value := setup.Value; setup.Request {
	case ftdiReset:
		if value != ftdiPurgeSent {
			d.said, d.ftdi.due = nil, false
		}
	case ftdiSetEventChar:
		if d.ftdi.event = -1; value&ftdiEventOn != 0 {
			d.ftdi.event = int(value & 0xff)
		}
	case ftdiSetLatency:
		d.ftdi.latency = time.Duration(max(value&0xff, 1)) * time.Millisecond
		d.ftdi.stop()
		d.answerPackets()
	}
}

func (d *Device) tellFTDI(setup chip.Setup) ([]byte, bool) {
	switch setup.Request {
	case ftdiGetModem:
		status := d.ftdiStatus()
		return status[:], true
	case ftdiGetLatency:
		return []byte{byte(d.ftdi.latency.Milliseconds())}, true
	}
	return nil, false
}

func (d *Device) ftdiStatus() [ftdiStatus]byte {
	status := [ftdiStatus]byte{ftdiReserved, ftdiIdle}
	for i, of := range []line.ModemLines{line.CTS, line.DSR, line.RI, line.DCD} {
		if d.inputs.Has(of) {
			status[0] |= 0x10 << i
		}
	}
	return status
}

// answerPackets passes the packets that are ready to the pending reads. A read completes on a short packet, or
// when it has no room for another.
func (d *Device) answerPackets() {
	f := &d.ftdi
	for len(d.in) > 0 {
		n := min(len(d.said), ftdiPacket-ftdiStatus)
		full := n == ftdiPacket-ftdiStatus
		if !full && !f.due && !d.news && (f.event < 0 || bytes.IndexByte(d.said[:n], byte(f.event)) < 0) {
			break
		}

		status := d.ftdiStatus()
		f.gathered = append(append(f.gathered, status[:]...), d.said[:n]...)
		d.said = d.said[n:]
		f.packet, f.due, d.news = time.Now(), false, false
		f.stop()
		if r := d.in[0]; !full || len(f.gathered)+ftdiPacket > r.length {
			d.answer(r, 0, f.gathered, len(f.gathered))
			d.in, f.gathered = d.in[1:], nil
		}
	}

	if len(d.said)+len(f.gathered) == 0 || f.due || f.timer != nil || d.host == nil {
		return
	}
	var timer *time.Timer
	timer = time.AfterFunc(f.latency-time.Since(f.packet)%f.latency, func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		if f.timer != timer {
			return // the timer was stopped after it had fired
		}
		f.timer, f.due = nil, true
		d.answerReads()
	})
	f.timer = timer
}
