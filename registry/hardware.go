package registry

import "strings"

// Hardware identifies a piece of hardware. For a USB device VID and PID are 4 lower-case
// hexadecimal digits. Port is where it is plugged in; a device without a serial number is
// recognised by it. A device that is published by its path has only Path.
//
// If a USB interface has several ttys, all but one have their port number appended to Interface, as in
// "00.2".
type Hardware struct {
	VID       string `json:"vid,omitempty" cbor:"1,keyasint,omitempty"`
	PID       string `json:"pid,omitempty" cbor:"2,keyasint,omitempty"`
	Serial    string `json:"serial,omitempty" cbor:"3,keyasint,omitempty"`
	Interface string `json:"interface,omitempty" cbor:"4,keyasint,omitempty"` // bInterfaceNumber, 2 hexadecimal digits; see above
	Port      string `json:"port,omitempty" cbor:"5,keyasint,omitempty"`      // for example "1-1.2"
	Path      string `json:"path,omitempty" cbor:"6,keyasint,omitempty"`      // for example "/dev/ttyS1"
}

// USB holds details of a USB device that are not part of its Hardware. Home Assistant uses them to
// recognise models, and to build the device's name in /dev/serial/by-id.
type USB struct {
	Maker   string `json:"maker,omitempty" cbor:"1,keyasint,omitempty"`   // truncated to 63 bytes
	Release uint16 `json:"release,omitempty" cbor:"2,keyasint,omitempty"` // bcdDevice
	Class   uint8  `json:"class,omitempty" cbor:"3,keyasint,omitempty"`   // bInterfaceClass
	Port    uint8  `json:"port,omitempty" cbor:"4,keyasint,omitempty"`    // number of the port within the interface
}

// shortestSerial is the length of the shortest serial number that may be unique. New CP2102
// chips all have "0001"; other chips have "1" or "12345".
const shortestSerial = 6

// HasOwnSerial reports whether this stick has a serial number that is probably unique. Some
// manufacturers give all sticks the same number, such as "0001", "00000001", "123456789" or
// "0123456789ABCDEF"; see also HasListedSerial. Such a stick is recognised only by its port.
//
// HasOwnSerial checks only the number. Device.HasUniqueSerial also considers the twins that the owner
// has seen.
func (h Hardware) HasOwnSerial() bool { return h.looksUnique() && !h.HasListedSerial() }

// HasListedSerial reports whether the serial number looks unique, but is known to be the same on many
// sticks. Names and selectors that 0.1.0 has stored treat such a number as unique.
func (h Hardware) HasListedSerial() bool {
	switch strings.ToUpper(h.Serial) {
	case "533D004242", // Zooz 800 Z-Wave Stick (ZST39)
		"A50285BI", "A5069RR4", "FTB6SPL3", // clones of FTDI's FT232R
		"00000000050C", // the sample virtual COM port firmware of STMicroelectronics and of HDSC
		"0X8000000":    // Betaflight and INAV flight controllers
		return h.VID != ""
	}
	return false
}

// looksUnique reports whether the serial number is long enough, and has no simple pattern.
func (h Hardware) looksUnique() bool {
	if h.VID == "" || len(h.Serial) < shortestSerial || len(strings.TrimLeft(h.Serial, "0")) < 3 {
		return false
	}
	const counted = "0123456789012345678901234567890 0123456789abcdef"
	return strings.Trim(h.Serial, h.Serial[:1]) != "" && !strings.Contains(counted, strings.ToLower(h.Serial))
}

// IsSameStick reports whether h and other are the same stick, possibly on different ports or hosts.
// They must have the same USB IDs, interface and serial number, and HasOwnSerial must be true. If you
// have the Devices, use Device.IsSameStick instead.
func (h Hardware) IsSameStick(other Hardware) bool {
	return h.HasOwnSerial() && h.Serial == other.Serial && h.Interface == other.Interface &&
		strings.EqualFold(h.VID, other.VID) && strings.EqualFold(h.PID, other.PID)
}

// HasUniqueSerial reports whether the serial number identifies the stick on any port and host. If not,
// only its owner can recognise the stick, by its port. The result changes when the owner finds a twin,
// and when the twin's host becomes unreachable.
func (d Device) HasUniqueSerial() bool { return d.Hardware.HasOwnSerial() && !d.HasTwin }

// IsSameStick is like Hardware.IsSameStick, but returns false if either device has a twin.
func (d Device) IsSameStick(other Device) bool {
	return !d.HasTwin && !other.HasTwin && d.Hardware.IsSameStick(other.Hardware)
}

// HasHardware reports whether d is the stick that its owner previously published with the hardware h. A
// stick with a unique serial number may have moved to a different port since.
func (d Device) HasHardware(h Hardware) bool {
	return (d.Hardware == h && h != Hardware{}) || d.IsSameStick(Device{Hardware: h})
}
