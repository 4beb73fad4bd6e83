package tests

import (
	"fmt"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/tests/internal/lab"
)

// systemPython is Debian's interpreter, which has Debian's pyserial and pymodbus.
const systemPython = "/usr/bin/python3"

// programTools are the tools that the test cases need.
var programTools = []string{"sh", "stty", "head", "mktemp", "rm", "mbpoll", "avrdude", "stm32flash", "rigctl", "picocom", "/lib/nut/genericups", systemPython}

// programCase is a test case, and a row of the table in docs/programs.md.
type programCase struct {
	name    string       // name of the subtest and the device
	title   string       // first column of the table
	rule    lab.Settings // extra settings for the device's rule
	inputs  int          // the TIOCM bits that the device keeps on
	device  func(lab.UARTEvent) []byte
	command []string // "{}" stands for the port
	times   int      // number of runs; 0 means 1
	prints  string   // expected output on success
	saw     func([]lab.UARTEvent) string
	want    string          // expected result of saw on success
	fails   map[way]outcome // expected outcomes for the access methods that do not work
}

// outcome is the expected result of one test case with one access method.
type outcome struct {
	saw          string
	programFails bool
	complaint    string // expected error output
}

func (s programCase) outcome(w way) outcome {
	if o, fails := s.fails[w]; fails {
		return o
	}
	return outcome{saw: s.want}
}

// programCases returns the test cases, each with a fresh simulated device.
func programCases() []programCase {
	const noIoctl = "Inappropriate ioctl"
	unlisted := outcome{saw: "no bytes", programFails: true, complaint: "not listed"}
	return []programCase{{
		name: "mbpoll", title: "mbpoll, 8E1",
		device: modbusSlave(), command: []string{"mbpoll", "-m", "rtu", "-1", "-o", "10", "{}"}, prints: "4242",
		saw: sawBytes, want: "bytes at 19200e81",
		fails: map[way]outcome{wayPTY: {"bytes at 19200n81", true, "Invalid CRC"}},
	}, {
		name: "pymodbus", title: "pymodbus, 8E1",
		device: modbusSlave(), prints: "[4242]", command: pythonCommand(`from pymodbus.client import ModbusSerialClient
c = ModbusSerialClient(sys.argv[1], baudrate=19200, parity="E", timeout=30)
c.connect()
print(c.read_holding_registers(0, 1, slave=1).registers)`),
		saw: sawBytes, want: "bytes at 19200e81",
		fails: map[way]outcome{wayPTY: {"no bytes", true, "Invalid argument"}},
	}, {
		name: "pyserial", title: "pyserial, 7E1, three times (`line: 9600e71`)", rule: lab.Settings{"line": "9600e71"},
		device: answeringDevice("9600e71", map[string]string{"?": "1.8.1(00185*kWh)!"}), times: 3, prints: "00185*kWh",
		command: pythonCommand(`import serial, time
time.sleep(0.2) # a PTY is ready 100 ms after the last close
s = serial.Serial(sys.argv[1], 9600, 7, "E", timeout=30)
s.write(b"?")
print(s.read_until(b"!"))`),
		saw: sawBytes, want: "bytes at 9600e71",
	}, {
		name: "avrdude", title: "avrdude, three times (`kind: board`)", rule: lab.Settings{"kind": "board"},
		device: arduinoLoader(), command: []string{"avrdude", "-c", "arduino", "-p", "m328p", "-P", "{}"}, times: 3, prints: "0x1e950f",
		saw: sawResets, want: "3 uploads after a reset",
	}, {
		name: "touch", title: "Arduino's reset by `stty 1200` (`kind: board`)", rule: lab.Settings{"kind": "board"},
		device: silentDevice, command: []string{"stty", "-F", "{}", "1200"},
		saw: sawDTROff, want: "DTR off at 1200n81",
	}, {
		name: "stm32flash", title: "stm32flash, 8E1",
		device: answeringDevice("57600e81", map[string]string{ // AN3155: start, Get Version, Get, Get ID
			"\x7f": "\x79", "\x01\xfe": "\x79\x22\x00\x00\x79", "\x02\xfd": "\x79\x01\x04\x10\x79",
			"\x00\xff": "\x79\x0b\x22\x00\x01\x02\x11\x21\x31\x43\x63\x73\x82\x92\x79",
		}), command: []string{"stm32flash", "{}"}, prints: "0x0410",
		saw: sawBytes, want: "bytes at 57600e81",
		fails: map[way]outcome{wayPTY: {"no bytes", true, "Failed to open port"}},
	}, {
		// With the cable 940-0095A, DTR powers the contacts, RI means "on battery", and RTS turns the UPS off.
		name: "genericups", title: "NUT genericups, on battery", inputs: unix.TIOCM_RI,
		device: silentDevice, prints: "ups.status: OB",
		command: shellCommand(`export NUT_STATEPATH=$(mktemp -d); trap 'rm -r $NUT_STATEPATH' EXIT; /lib/nut/genericups -s ups -u root -d 1 -i 1 -x upstype=1 -x port=$0`),
		saw:     sawOutputs(line.DTR, "DTR on, RTS off"), want: "DTR on, RTS off",
		fails: map[way]outcome{wayPTY: {"no change of DTR or RTS", true, noIoctl}},
	}, {
		name: "rigctl", title: "rigctl, PTT by RTS",
		device: silentDevice, command: []string{"rigctl", "-m", "1", "-P", "RTS", "-p", "{}", "T", "1", "t", "T", "0"}, prints: "1\n",
		saw: sawKeying, want: "RTS on, DTR off",
		fails: map[way]outcome{wayPTY: {"no change of DTR or RTS", true, noIoctl}},
	}, {
		name: "picocom", title: "picocom, a break",
		device: silentDevice, command: shellCommand(`printf '\001\034x' | picocom $0`), prints: "break sent", // Ctrl-A Ctrl-\
		saw: sawBreak, want: "a break, then a byte",
		fails: map[way]outcome{wayPTY: {saw: "a byte"}},
	}, {
		name: "linemode", title: "line mode, `head -n1` (`line: 9600n81`)", rule: lab.Settings{"line": "9600n81"},
		device: answeringDevice("9600n81", map[string]string{"P": "+0012.50 kg\r"}), prints: "+0012.50 kg\n",
		command: shellCommand(`exec 3<>$0; stty 9600 icanon icrnl -echo <&3; printf P >&3; head -n1 <&3`),
		saw:     sawBytes, want: "bytes at 9600n81",
	}, {
		name: "libserialport", title: "libserialport's list",
		device: silentDevice, command: pythonCommand(`import ctypes as c, itertools, os
sp, ports = c.CDLL("libserialport.so.0"), c.POINTER(c.c_void_p)()
sp.sp_get_port_name.restype = c.c_char_p
sp.sp_list_ports(c.byref(ports))
for p in map(c.c_void_p, itertools.takewhile(bool, ports) if ports else []):
    if sp.sp_get_port_name(p).decode() == os.path.realpath(sys.argv[1]):
        assert sp.sp_open(p, 3) == sp.sp_set_baudrate(p, 38400) == 0 and sp.sp_blocking_write(p, b"x", 1, 0) == 1
        sys.exit(sp.sp_drain(p))
sys.exit("not listed")`),
		saw: sawBytes, want: "bytes at 38400n81",
		fails: map[way]outcome{wayPTY: unlisted, wayRun: unlisted},
	}, {
		name: "comports", title: "pyserial's list",
		device: silentDevice, command: pythonCommand(`import os, serial, serial.tools.list_ports
for p in serial.tools.list_ports.comports():
    if p.device == os.path.realpath(sys.argv[1]):
        with serial.Serial(p.device, 38400) as s:
            s.write(b"x")
            s.flush()
        sys.exit()
sys.exit("not listed")`),
		saw: sawBytes, want: "bytes at 38400n81",
		fails: map[way]outcome{wayPTY: unlisted, wayRun: unlisted},
	}}
}

// pythonCommand returns a command that runs the script with the port as sys.argv[1].
func pythonCommand(script string) []string {
	return []string{systemPython, "-c", "import sys\n" + script, "{}"}
}

// shellCommand returns a command that runs the script with the port as $0.
func shellCommand(script string) []string { return []string{"sh", "-c", script, "{}"} }

func silentDevice(lab.UARTEvent) []byte { return nil }

// answeringDevice returns a device with fixed responses. If the line settings are wrong, it corrupts the last byte
// of the response, so that the program fails without waiting for a timeout.
func answeringDevice(settings string, answers map[string]string) func(lab.UARTEvent) []byte {
	heard := ""
	return func(e lab.UARTEvent) []byte {
		heard += e.Bytes
		answer := []byte(answers[heard])
		if len(answer) == 0 {
			return nil
		}
		if heard = ""; e.Line.String() != settings {
			answer[len(answer)-1] ^= 0xff
		}
		return answer
	}
}

// modbusSlave simulates unit 1, whose first holding register contains 4242.
func modbusSlave() func(lab.UARTEvent) []byte {
	return answeringDevice("19200e81", map[string]string{"\x01\x03\x00\x00\x00\x01\x84\x0a": "\x01\x03\x02\x10\x92\x34\x29"})
}

// STK500 commands (AVR061). Each ends with a space.
const (
	stkSignature = "\x75 "
	stkLeave     = "\x51 "
)

// arduinoLoader simulates an Arduino Uno. It enters its boot loader when DTR is asserted, and leaves it on
// command.
func arduinoLoader() func(lab.UARTEvent) []byte {
	lengths := map[byte]int{0x41: 3, 0x42: 22, 0x45: 7, 0x55: 4, 0x56: 6} // lengths of the commands that take arguments
	results := map[byte]string{0x41: "\x04", 0x56: "\x00", stkSignature[0]: "\x1e\x95\x0f"}
	inLoader, heard := false, ""
	return func(e lab.UARTEvent) (answer []byte) {
		if e.Changed&e.Modem&line.DTR != 0 {
			inLoader, heard = true, ""
		}
		if e.Bytes != "" && (!inLoader || e.Line.String() != "115200n81") {
			return []byte("?") // the sketch responds instead of the boot loader
		}
		for heard += e.Bytes; heard != "" && len(heard) >= max(2, lengths[heard[0]]); {
			answer = append(answer, "\x14"+results[heard[0]]+"\x10"...)
			inLoader = heard[0] != stkLeave[0]
			heard = heard[max(2, lengths[heard[0]]):]
		}
		return answer
	}
}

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
