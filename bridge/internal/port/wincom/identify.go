// Package wincom has the parts of a COM port of Windows that need no Windows, so that their tests run
// everywhere: which stick a port belongs to, its settings as a DCB, the order in which DTR and RTS change,
// and the queue of bytes to send. Package port makes the calls.
package wincom

import (
	"regexp"
	"strings"
	"unicode"
)

// Node is a device in the tree of Plug and Play.
type Node struct {
	ID      string // instance ID, such as USB\VID_10C4&PID_EA60\0001
	Parent  string // its instance ID
	Product string // as the device has reported it; not the name from the driver's INF file
	Driver  string // the name of its service, such as usbser
}

// Port is a COM port and what is known of its stick. Without a VID it is not on USB.
type Port struct {
	Name      string // COM5
	Driver    string // as Linux names it, if it is a usual one
	VID, PID  string // four lower-case hexadecimal digits
	Interface string // two of them
	Serial    string // empty: only Name tells this port from others of its model
	Product   string
}

// usbID matches the instance ID of a USB device, or of one of its interfaces (MI). The last part of a
// device's ID is its serial number. If it has none, Windows makes up a text with "&".
var usbID = regexp.MustCompile(`(?i)^USB\\VID_([0-9A-F]{4})&PID_([0-9A-F]{4})(?:&MI_([0-9A-F]{2}))?\\([^\\]+)$`)

// Identify describes ports, which are given by name. usb has their parents and grandparents, by their
// instance IDs in upper case. A port gets a serial number only if that and the interface mean this one port.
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
	// The port is the USB device or interface itself, or a child that a driver has made. FTDI's makes one
	// child. Others may make several, and tell nothing that keeps them apart.
	bus, _, _ := strings.Cut(strings.ToUpper(node.ID), `\`)
	isAlone := bus == "FTDIBUS"
	if usbID.MatchString(node.ID) {
		isAlone = true
	} else if strings.HasPrefix(bus, "BTH") { // the port of a remote device, not of the dongle with the radio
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

// driverName returns Linux's name for the service of a usual driver, since rules and profiles match by that.
func driverName(service string) string {
	service = strings.ToLower(service)
	for prefix, name := range map[string]string{"usbser": "cdc_acm", "ftser2k": "ftdi_sio", "silabser": "cp210x", "ch341ser": "ch341", "ser2pl": "pl2303"} {
		if strings.HasPrefix(service, prefix) {
			return name
		}
	}
	return service
}

// printable removes control characters from a text of a device.
func printable(text string) string {
	return strings.TrimSpace(strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return -1
		}
		return r
	}, text))
}
