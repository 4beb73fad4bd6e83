package vm

import (
	"fmt"
	"net"
	"os"

	"github.com/serialspan/serialspan/tests/internal/usbip"
	"github.com/serialspan/serialspan/tests/internal/usbip/chip"
)

// stick is a usb-serial device of a machine. Its socket stays connected while
// it is unplugged.
type stick struct {
	Stick
	end      *StickEnd
	listener *net.UnixListener
}

func (s *stick) close() {
	if s.listener != nil {
		_ = s.listener.Close()
	}
	if s.end.Conn != nil {
		_ = s.end.Close()
	}
}

// StickEnd is the device's end of a stick's serial line. The test reads what the guest wrote to the port, and
// writes the device's data. Data written while the stick is unplugged is delivered after the next Plug. The
// connection closes when the machine stops.
type StickEnd struct {
	net.Conn

	recordings []string // one pcap file for each time the stick was plugged in
}

// Stick returns the device's end of the stick with the given ID. It panics if there is none.
func (v *VM) Stick(id string) *StickEnd { return v.stick(id).end }

func (v *VM) stick(id string) *stick {
	s := v.sticks[id]
	if s == nil {
		panic(fmt.Sprintf("vm: no stick %q", id))
	}
	return s
}

// Plug plugs a stick into one of the ports "1" to "8", or into any free port if port is empty.
func (v *VM) Plug(id, port string) {
	v.tb.Helper()
	s := v.stick(id)
	s.Port = port
	arguments := v.deviceOf(s)
	if err := v.qmp.do("device_add", arguments); err != nil {
		v.tb.Fatal(err)
	}
}

// Unplug unplugs a stick, and waits until QEMU has removed it from the bus.
func (v *VM) Unplug(id string) {
	v.tb.Helper()
	err := v.qmp.do("device_del", map[string]any{"id": v.stick(id).ID})
	if err == nil {
		err = v.qmp.await("DEVICE_DELETED", id)
	}
	if err != nil {
		v.tb.Fatal(err)
	}
}

// deviceOf returns QEMU's device properties for a stick, with a new pcap file.
func (v *VM) deviceOf(s *stick) map[string]any {
	recording := v.path(fmt.Sprintf("%s.%d.pcap", s.ID, len(s.end.recordings)))
	s.end.recordings = append(s.end.recordings, recording)
	d := map[string]any{
		"driver": "usb-serial", "id": s.ID, "chardev": "stick-" + s.ID, "bus": "usb.0",
		"always-plugged": true, "pcap": recording, "serial": s.Serial, // always set serial, or QEMU generates one
	}
	if s.Port != "" {
		d["port"] = s.Port
	}
	return d
}

// stickArgs creates the sticks' sockets, and returns the QEMU arguments for them.
func (v *VM) stickArgs() ([]string, error) {
	if len(v.config.Sticks) == 0 {
		return nil, nil
	}

	args := []string{"-device", "qemu-xhci,id=usb,p2=8,p3=8"}
	if v.config.Hub {
		args = append(args, "-device", "usb-hub,bus=usb.0,port=8,port-power=on")
	}

	for _, config := range v.config.Sticks {
		s := &stick{Stick: config, end: &StickEnd{}}
		v.sticks[s.ID] = s
		var err error
		if s.listener, err = v.listen("stick-" + s.ID); err != nil {
			return nil, err
		}

		args = append(args, "-chardev", fmt.Sprintf("socket,id=stick-%s,path=%s", s.ID, v.path("stick-"+s.ID)))
		if s.UART {
			args = append(args, "-serial", "chardev:stick-"+s.ID)
		}
		if s.Unplugged || s.UART {
			continue
		}

		d := v.deviceOf(s)
		value := fmt.Sprint(d["driver"])
		for _, key := range []string{"id", "chardev", "bus", "port", "serial", "pcap"} {
			if text, ok := d[key]; ok {
				value += fmt.Sprintf(",%s=%s", key, text)
			}
		}
		args = append(args, "-device", value+",always-plugged=on")
	}
	return args, nil
}

// acceptSticks accepts QEMU's connection on each stick's socket.
func (v *VM) acceptSticks() error {
	for _, s := range v.sticks {
		conn, err := s.listener.Accept()
		if err != nil {
			return fmt.Errorf("wait for the stick %s: %w", s.ID, err)
		}
		s.end.Conn = conn
		_ = s.listener.Close()
	}
	return nil
}

// State returns the settings that the driver has sent to the stick since it was last plugged in.
func (e *StickEnd) State() (chip.State, error) {
	history, err := e.History()
	if err != nil || len(history) == 0 {
		return chip.State{}, err
	}
	return history[len(history)-1].State, nil
}

// History returns every state since the machine started, oldest first. Plugging the stick in adds a zero State.
// The timestamps are from QEMU's wall clock.
func (e *StickEnd) History() ([]usbip.Change, error) {
	var all []usbip.Change
	var total uint64
	for i := range e.recordings {
		state := chip.State{}
		all = append(all, usbip.Change{After: total})
		recorded, err := e.recorded(i)
		if err != nil {
			return nil, err
		}

		for _, t := range recorded {
			if !t.control {
				total += uint64(len(t.data))
				continue
			}
			if now := chip.FTDI(state, t.setup, nil); now != state {
				state = now
				all = append(all, usbip.Change{State: state, After: total, At: t.at})
			}
		}
	}
	return all, nil
}

// Transfers returns every control transfer since the stick was last plugged in, timestamped as in History.
func (e *StickEnd) Transfers() ([]usbip.Transfer, error) {
	if len(e.recordings) == 0 {
		return nil, nil
	}
	recorded, err := e.recorded(len(e.recordings) - 1)
	var all []usbip.Transfer
	for _, t := range recorded {
		if t.control {
			all = append(all, usbip.Transfer{Setup: t.setup, At: t.at})
		}
	}
	return all, err
}

// recorded returns the transfers in the recording with the given index.
func (e *StickEnd) recorded(plug int) ([]transfer, error) {
	recording, err := os.ReadFile(e.recordings[plug])
	if err != nil && !os.IsNotExist(err) {
		return nil, fmt.Errorf("read recording: %w", err)
	}
	return transfers(recording), nil
}
