package ftdi

import (
	"crypto/sha256"
	"fmt"
	"strings"
)

const manufacturer = "SerialSpan"

// IsVirtual reports whether a USB device is an emulated Chip, given its attributes in sysfs. A Chip uses
// FTDI's vendor and product IDs, because ftdi_sio does not bind to other IDs without extra setup. The
// rule in deploy/udev matches the same values.
func IsVirtual(vid, pid, maker, serial string) bool {
	hasOurIDs := vid == "0403" && pid == "6001" && maker == manufacturer
	hasOurSerial := len(serial) == 8 && strings.Trim(serial, "0123456789ABCDEF") == ""
	return hasOurIDs && hasOurSerial
}

const (
	packetSize = 64 // the maximum packet size of both bulk endpoints
	// The numbers of the bulk endpoints.
	endpointIn  = 1
	endpointOut = 2
	// maxName is the length of the longest device name.
	maxName = 63
)

// Identity holds the USB descriptor strings that distinguish one virtual stick from another. They
// consist of letters, digits and "-._".
type Identity struct{ name, serial string }

// NewIdentity returns the identity of the stick for a device, such as NAME@NODE. place is the
// attachment's path, which distinguishes two sticks for the same device.
func NewIdentity(device, place string) Identity {
	sum := sha256.Sum256([]byte(place + "\x00" + device))
	name, _, _ := strings.Cut(device, "@")
	name = strings.Map(func(r rune) rune {
		isLower := r >= 'a' && r <= 'z'
		isUpper := r >= 'A' && r <= 'Z'
		isDigit := r >= '0' && r <= '9'
		if isLower || isUpper || isDigit || r == '.' || r == '_' {
			return r
		}
		return '-'
	}, name)
	return Identity{name: name[:min(len(name), maxName)], serial: fmt.Sprintf("%X", sum[:4])}
}

// EntryPrefix is the common prefix of all names that Entry returns.
const EntryPrefix = "usb-" + manufacturer + "_"

// Entry returns the name that udev gives the stick in /dev/serial/by-id.
func (i Identity) Entry() string { return EntryPrefix + i.name + "_" + i.serial + "-if00-port0" }

// descriptor returns the response to GET_DESCRIPTOR (USB 2.0, 9.6), or nil if there is no such descriptor.
func (i Identity) descriptor(kind, index uint8) []byte {
	const device, configuration, text, usbInterface, endpoint, bulk = 1, 2, 3, 4, 5, 2
	switch texts := [...]string{1: manufacturer, 2: i.name, 3: i.serial}; {
	case kind == device: // USB 1.1; device release 4.00 means an FT232B, which has no GPIO pins to emulate
		return []byte{18, device, 0x10, 0x01, 0, 0, 0, 64, 0x03, 0x04, 0x01, 0x60, 0x00, 0x04, 1, 2, 3, 1}
	case kind == configuration && index == 0:
		return []byte{
			9, configuration, 9 + 9 + 7 + 7, 0, 1, 1, 0, 0x80, 0,
			9, usbInterface, 0, 0, 2, 0xff, 0xff, 0xff, 2,
			7, endpoint, 0x80 | endpointIn, bulk, packetSize, 0, 0,
			7, endpoint, endpointOut, bulk, packetSize, 0, 0,
		}
	case kind == text && index == 0:
		return []byte{4, text, 0x09, 0x04} // the only language is US English
	case kind == text && int(index) < len(texts):
		b := []byte{byte(2 + 2*len(texts[index])), text}
		for _, c := range []byte(texts[index]) {
			b = append(b, c, 0)
		}
		return b
	}
	return nil
}
