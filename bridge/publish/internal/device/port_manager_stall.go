package device

import (
	"context"
	"errors"
	"path"
	"runtime"
	"strings"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/incident"
	"github.com/serialspan/serialspan/bridge/profile"
)

// When a USB read fails with EPIPE, Linux's usb-serial drivers log "urb stopped: -32" and read nothing
// more until the tty is closed and reopened. No system call reports this, so the only symptom is silence.
// On a local port, restarting the program reopens the tty. The owner keeps its port open between sessions,
// so it has to reopen the tty on the program's behalf.

// errStalled closes a port so that it is reopened immediately.
var errStalled = errors.New("its driver may have stopped reading")

// stallDrainTimeout bounds the wait for unsent bytes before a reopen. A consumer waits 2 s for its ACCEPT.
const stallDrainTimeout = 500 * time.Millisecond

// reopenIfStalled reopens a silent ttyUSB. The caller holds the gate and is about to start the only writer's
// session. That session therefore sees no gap and no lost port. It returns the same errors as request.
func (m *portManager) reopenIfStalled(ctx context.Context) error {
	if !m.spec().mayReopenAutomatically() || !m.silence.suggestsStall() || !m.hasSentAll(ctx) {
		return nil
	}
	m.log.Info("device is silent, reopening its port for a new session")
	m.zigbeeRun.portLost(m.spec()) // the open may reset the stick
	m.settings.forgetOutputs()
	m.releaseFor(errStalled)
	if err := m.request(ctx); err != nil {
		return err
	}
	m.report(incident.Incident{Kind: incident.Reset, Text: "the agent reopened the port for a new program, because the device was silent"})
	return nil
}

// hasSentAll reports whether the driver and the chip are empty, after a short wait. If they are not, a close
// could lose a program's last bytes, and flow control could block it for 30 s.
func (m *portManager) hasSentAll(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, stallDrainTimeout)
	defer cancel()
	port := m.slot.Current()
	return port != nil && port.Drain(ctx) == nil
}

// mayReopenAutomatically reports whether silence justifies a reopen. An open can reset a board or a printer.
// A Modbus bus is silent whenever nobody polls it, and its requests outlive their sessions.
func (s *Spec) mayReopenAutomatically() bool {
	toleratesReset := profile.MayReplugUnasked(s.Kind) && profile.MayReplugUnasked(s.Profile.Kind)
	return toleratesReset && !s.isModbus() && s.isUSBSerial()
}

// isUSBSerial reports whether the port is a ttyUSB. It uses the driver's name if that is known, because in a
// container the device node can have any name. cdc_acm recovers from a stall by itself.
func (s *Spec) isUSBSerial() bool {
	switch c := s.Candidate; {
	case runtime.GOOS != "linux" || s.isGateway():
		return false
	case c.Driver == "":
		return strings.HasPrefix(path.Base(c.Path), "ttyUSB")
	default:
		return c.Hardware.VID != "" && c.Driver != "cdc_acm"
	}
}
