package programtest

import (
	"fmt"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/tests/internal/lab"
)

// programTools are the tools that the test cases need.
var programTools = []string{"sh", "stty", "head", "mktemp", "rm", "mbpoll", "avrdude", "stm32flash", "rigctl", "picocom", "/lib/nut/genericups", lab.SystemPython}

// Case is a test case, and a row of the table in docs/programs.md.
type Case struct {
	name    string       // name of the subtest and the device
	Title   string       // first column of the table
	rule    lab.Settings // extra settings for the device's rule
	inputs  int          // the TIOCM bits that the device keeps on
	device  func(lab.UARTEvent) []byte
	command []string // "{}" stands for the port
	times   int      // number of runs; 0 means 1
	prints  string   // expected output on success
	saw     func([]lab.UARTEvent) string
	Want    string          // expected result of saw on success
	Fails   map[Way]outcome // expected outcomes for the access methods that do not work
}

// outcome is the expected result of one test case with one access method.
type outcome struct {
	Saw          string
	programFails bool
	complaint    string // expected error output
}

func (s Case) outcome(w Way) outcome {
	if o, fails := s.Fails[w]; fails {
		return o
	}
	return outcome{Saw: s.Want}
}

// Cases returns the test cases, each with a fresh simulated device.
func Cases() []Case { return append(openingCases(), listingCases()...) }

// openingCases returns the cases whose program opens the path that it is given.
func openingCases() []Case {
	const noIoctl = "Inappropriate ioctl"
	return []Case{{
		name: "mbpoll", Title: "mbpoll, 8E1",
		device: modbusSlave(), command: []string{"mbpoll", "-m", "rtu", "-1", "-o", "10", "{}"}, prints: "4242",
		saw: sawBytes, Want: "bytes at 19200e81",
		Fails: map[Way]outcome{WayPTY: {"bytes at 19200n81", true, "Invalid CRC"}},
	}, {
		name: "pymodbus", Title: "pymodbus, 8E1",
		device: modbusSlave(), prints: "[4242]", command: pythonCommand(`from pymodbus.client import ModbusSerialClient
c = ModbusSerialClient(sys.argv[1], baudrate=19200, parity="E", timeout=30)
c.connect()
print(c.read_holding_registers(0, 1, slave=1).registers)`),
		saw: sawBytes, Want: "bytes at 19200e81",
		Fails: map[Way]outcome{WayPTY: {"no bytes", true, "Invalid argument"}},
	}, {
		name: "pyserial", Title: "pyserial, 7E1, three times (`line: 9600e71`)", rule: lab.Settings{"line": "9600e71"},
		device: answeringDevice("9600e71", map[string]string{"?": "1.8.1(00185*kWh)!"}), times: 3, prints: "00185*kWh",
		command: pythonCommand(`import serial, time
time.sleep(0.2) # a PTY is ready 100 ms after the last close
s = serial.Serial(sys.argv[1], 9600, 7, "E", timeout=30)
s.write(b"?")
print(s.read_until(b"!"))`),
		saw: sawBytes, Want: "bytes at 9600e71",
	}, {
		name: "avrdude", Title: "avrdude, three times (`kind: board`)", rule: lab.Settings{"kind": "board"},
		device: arduinoLoader(), command: []string{"avrdude", "-c", "arduino", "-p", "m328p", "-P", "{}"}, times: 3, prints: "0x1e950f",
		saw: sawResets, Want: "3 uploads after a reset",
	}, {
		name: "touch", Title: "Arduino's reset by `stty 1200` (`kind: board`)", rule: lab.Settings{"kind": "board"},
		device: silentDevice, command: []string{"stty", "-F", "{}", "1200"},
		saw: sawDTROff, Want: "DTR off at 1200n81",
	}, {
		name: "stm32flash", Title: "stm32flash, 8E1",
		device: answeringDevice("57600e81", map[string]string{ // AN3155: start, Get Version, Get, Get ID
			"\x7f": "\x79", "\x01\xfe": "\x79\x22\x00\x00\x79", "\x02\xfd": "\x79\x01\x04\x10\x79",
			"\x00\xff": "\x79\x0b\x22\x00\x01\x02\x11\x21\x31\x43\x63\x73\x82\x92\x79",
		}), command: []string{"stm32flash", "{}"}, prints: "0x0410",
		saw: sawBytes, Want: "bytes at 57600e81",
		Fails: map[Way]outcome{WayPTY: {"no bytes", true, "Failed to open port"}},
	}, {
		// With the cable 940-0095A, DTR powers the contacts, RI means "on battery", and RTS turns the UPS off.
		name: "genericups", Title: "NUT genericups, on battery", inputs: unix.TIOCM_RI,
		device: silentDevice, prints: "ups.status: OB",
		command: shellCommand(`export NUT_STATEPATH=$(mktemp -d); trap 'rm -r $NUT_STATEPATH' EXIT; /lib/nut/genericups -s ups -u root -d 1 -i 1 -x upstype=1 -x port=$0`),
		saw:     sawOutputs(line.DTR, "DTR on, RTS off"), Want: "DTR on, RTS off",
		Fails: map[Way]outcome{WayPTY: {"no change of DTR or RTS", true, noIoctl}},
	}, {
		name: "rigctl", Title: "rigctl, PTT by RTS",
		device: silentDevice, command: []string{"rigctl", "-m", "1", "-P", "RTS", "-p", "{}", "T", "1", "t", "T", "0"}, prints: "1\n",
		saw: sawKeying, Want: "RTS on, DTR off",
		Fails: map[Way]outcome{WayPTY: {"no change of DTR or RTS", true, noIoctl}},
	}, {
		name: "picocom", Title: "picocom, a break",
		device: silentDevice, command: shellCommand(`printf '\001\034x' | picocom $0`), prints: "break sent", // Ctrl-A Ctrl-\
		saw: sawBreak, Want: "a break, then a byte",
		Fails: map[Way]outcome{WayPTY: {Saw: "a byte"}},
	}, {
		name: "linemode", Title: "line mode, `head -n1` (`line: 9600n81`)", rule: lab.Settings{"line": "9600n81"},
		device: answeringDevice("9600n81", map[string]string{"P": "+0012.50 kg\r"}), prints: "+0012.50 kg\n",
		command: shellCommand(`exec 3<>$0; stty 9600 icanon icrnl -echo <&3; printf P >&3; head -n1 <&3`),
		saw:     sawBytes, Want: "bytes at 9600n81",
	}}
}

// listingCases returns the cases whose program looks for the port in the system's list of ports.
func listingCases() []Case {
	unlisted := outcome{Saw: "no bytes", programFails: true, complaint: "not listed"}
	return []Case{{
		name: "libserialport", Title: "libserialport's list",
		device: silentDevice, command: pythonCommand(`import ctypes as c, itertools, os
sp, ports = c.CDLL("libserialport.so.0"), c.POINTER(c.c_void_p)()
sp.sp_get_port_name.restype = c.c_char_p
sp.sp_list_ports(c.byref(ports))
for p in map(c.c_void_p, itertools.takewhile(bool, ports) if ports else []):
    if sp.sp_get_port_name(p).decode() == os.path.realpath(sys.argv[1]):
        assert sp.sp_open(p, 3) == sp.sp_set_baudrate(p, 38400) == 0 and sp.sp_blocking_write(p, b"x", 1, 0) == 1
        sys.exit(sp.sp_drain(p))
sys.exit("not listed")`),
		saw: sawBytes, Want: "bytes at 38400n81",
		Fails: map[Way]outcome{WayPTY: unlisted, WayRun: unlisted},
	}, {
		name: "comports", Title: "pyserial's list",
		device: silentDevice, command: pythonCommand(`import os, serial, serial.tools.list_ports
for p in serial.tools.list_ports.comports():
    if p.device == os.path.realpath(sys.argv[1]):
        with serial.Serial(p.device, 38400) as s:
            s.write(b"x")
            s.flush()
        sys.exit()
sys.exit("not listed")`),
		saw: sawBytes, Want: "bytes at 38400n81",
		Fails: map[Way]outcome{WayPTY: unlisted, WayRun: unlisted},
	}}
}

// pythonCommand returns a command that runs the script with the port as sys.argv[1].
func pythonCommand(script string) []string {
	return []string{lab.SystemPython, "-c", "import sys\n" + script, "{}"}
}

// shellCommand returns a command that runs the script with the port as $0.
func shellCommand(script string) []string { return []string{"sh", "-c", script, "{}"} }

// sawBytes describes the line settings that were in effect when bytes arrived.
func sawBytes(history []lab.UARTEvent) string {
	var settings []string
	for _, e := range history {
		if e.Bytes != "" {
			settings = append(settings, e.Line.String())
		}
	}
	if settings == nil {
		return "no bytes"
	}
	return "bytes at " + strings.Join(slices.Compact(settings), ", ")
}

// sawResets counts the boot loader sessions that started with a DTR reset.
func sawResets(history []lab.UARTEvent) string {
	n, reset, heard := 0, false, ""
	for _, e := range history {
		if e.Changed&e.Modem&line.DTR != 0 {
			reset, heard = true, ""
		}
		if heard += e.Bytes; reset && strings.HasSuffix(heard, stkLeave) {
			n, reset = n+1, false
		}
	}
	return fmt.Sprintf("%d uploads after a reset", n)
}

// sawDTROff describes the line settings that were in effect when DTR was last deasserted.
func sawDTROff(history []lab.UARTEvent) string {
	for _, e := range slices.Backward(history) {
		if e.Changed&^e.Modem&line.DTR != 0 {
			return "DTR off at " + e.Line.String()
		}
	}
	return "DTR stays on"
}

// sawOutputs returns text if a program has switched to exactly these outputs by a change of RTS.
func sawOutputs(on line.ModemLines, text string) func([]lab.UARTEvent) string {
	return func(history []lab.UARTEvent) string {
		changes := slices.DeleteFunc(history, func(e lab.UARTEvent) bool { return e.Changed == 0 })
		switch {
		case slices.ContainsFunc(changes, func(e lab.UARTEvent) bool { return e.Modem == on && e.Changed == line.RTS }):
			return text
		case len(changes) <= 1: // the owner's open of the port causes one change
			return "no change of DTR or RTS"
		}
		return "other changes of DTR or RTS"
	}
}

// sawKeying says whether a program has switched both outputs off, later had RTS on alone, and then
// switched it off. rigctl opens the port again for that, so DTR is on for a moment, as on a cable.
func sawKeying(history []lab.UARTEvent) string {
	var states []string
	for _, e := range history {
		if e.Changed != 0 {
			states = append(states, e.Modem.String())
		}
	}
	_, later, _ := strings.Cut(strings.Join(states, " "), "none")
	switch {
	case strings.HasSuffix(later, " rts none"):
		return "RTS on, DTR off"
	case len(states) <= 1: // the owner's open of the port causes one change
		return "no change of DTR or RTS"
	}
	return "other changes of DTR or RTS"
}

func sawBreak(history []lab.UARTEvent) string {
	var saw []string
	for _, e := range history {
		if e.Break {
			saw = append(saw, "a break")
		}
		for range len(e.Bytes) {
			saw = append(saw, "a byte")
		}
	}
	return strings.Join(saw, ", then ")
}
