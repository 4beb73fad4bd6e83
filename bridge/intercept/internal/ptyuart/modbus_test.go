package ptyuart_test

import (
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/internal/protocol/modbus"
	"github.com/serialspan/serialspan/bridge/session"
)

func TestModbusBusFailsNoSetting(t *testing.T) {
	r := newFixture(t, session.CapabilityModem, session.CapabilityModbus)
	for range 2 {
		r.must(r.setModes(unix.TCSETS, unix.B1200|unix.CS8|unix.PARENB|unix.PARODD|unix.CMSPAR))
	}
	if len(r.notes) != 1 || !strings.Contains(<-r.notes, "has set 1200m81, but the Modbus bus keeps 9600e71") {
		t.Error("want exactly one note, saying that the Modbus bus keeps 9600e71")
	}
	r.must(r.drive(unix.TIOCMBIC, unix.TIOCM_RTS))
	r.want()
}

// After an input flush, a Modbus response must be delivered even if it arrives before the owner has acknowledged
// the request.
func TestModbusRequestAfterAFlush(t *testing.T) {
	r := newFixture(t, session.CapabilityModbus)
	r.must(r.main.try(unix.TCFLSH, unix.TCIFLUSH))
	r.stall(true)
	request := string(modbus.Seal([]byte{1, 6, 0, 1, 0, 2}))
	r.write(request)
	if got := r.read(len(request)); got != request {
		t.Errorf("response = % x, want % x", got, request)
	}
}
