// Package wincom contains the logic for Windows COM ports that makes no system calls, so that its tests
// run on every system. It identifies the stick of a port, converts settings to a DCB, orders the changes
// of DTR and RTS, and queues the bytes to send. Package port makes the system calls.
package wincom

import (
	"regexp"
	"strings"
	"unicode"
)

// Node is a device in the Plug and Play device tree.
type Node struct {
	ID      string // instance ID, such as USB\VID_10C4&PID_EA60\0001
	Parent  string // instance ID of the parent device
	Product string // the name that the device reports, not the one in the driver's INF file
	Driver  string // name of the driver's service, such as usbser
}

// Port describes a COM port and its stick. VID is empty if the port is not on USB.
type Port struct {
	Name      string // such as COM5
	Driver    string // name of the driver; common drivers have their Linux name
	VID, PID  string // four lower-case hexadecimal digits
	Interface string // two lower-case hexadecimal digits
	Serial    string // if empty, only Name distinguishes this port from others of its model
	Product   string
}

// usbID matches the instance ID of a USB device, or of one of its interfaces (MI). The last part of a
// device's ID is its serial number. If it has none, Windows makes up a text with "&".
var usbID = regexp.MustCompile(`(?i)^USB\\VID_([0-9A-F]{4})&PID_([0-9A-F]{4})(?:&MI_([0-9A-F]{2}))?\\([^\\]+)$`)

// Identify describes the ports, which are keyed by name. usb holds their parents and grandparents, keyed
// by upper-case instance ID. A port gets a serial number only if the number and the interface together
// identify this port uniquely.
func Identify(ports map[string]Node, usb map[string]Node) map[string]Port {
	all, count := map[string]Port{}, map[[4]string]int{}
	key := func(p Port) [4]string { return [4]string{p.VID, p.PID, p.Serial, p.Interface} }
	for name, node := range ports {
		all[name] = identify(name, node, usb)
		count[key(all[name])]++
	}
	for name, p := range all {
		if count[key(p)] > 1 {
			p.Serial = ""
			all[name] = p
		}
	}
	return all
}

func identify(name string, node Node, usb map[string]Node) Port {
	p := Port{Name: name, Driver: driverName(node.Driver)}

	// The port is the USB device or interface itself, or a child that a driver has created. FTDI's
	// driver creates one child. Other drivers may create several, and report nothing that distinguishes
	// them.
	bus, _, _ := strings.Cut(strings.ToUpper(node.ID), `\`)
	isAlone := bus == "FTDIBUS"
	if usbID.MatchString(node.ID) {
		isAlone = true
	} else if strings.HasPrefix(bus, "BTH") { // a Bluetooth port belongs to a remote device, not to the USB dongle
		return p
	} else {
		node = usb[strings.ToUpper(node.Parent)]
	}
	id := usbID.FindStringSubmatch(node.ID)
	if id == nil {
		return p
	}

	p.VID = strings.ToLower(id[1])
	p.PID = strings.ToLower(id[2])
	p.Interface = "00"
	if id[3] != "" {
		p.Interface = strings.ToLower(id[3])
		node = usb[strings.ToUpper(node.Parent)]
		id = usbID.FindStringSubmatch(node.ID)
		if id == nil || id[3] != "" {
			return p
		}
	}

	p.Product = printable(node.Product)
	if isAlone && !strings.Contains(id[4], "&") {
		p.Serial = printable(id[4])
	}
	return p
}

// driverName returns the Linux name of a common driver, because rules and profiles match that name. For
// other drivers it returns the service name in lower case.
func driverName(service string) string {
	service = strings.ToLower(service)
	for prefix, name := range map[string]string{"usbser": "cdc_acm", "ftser2k": "ftdi_sio", "silabser": "cp210x", "ch341ser": "ch341", "ser2pl": "pl2303"} {
		if strings.HasPrefix(service, prefix) {
			return name
		}
	}
	return service
}

// printable removes control characters from a string that a device has reported.
func printable(text string) string {
	return strings.TrimSpace(strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return -1
		}
		return r
	}, text))
}
