//go:build !portable

package port

import (
	"cmp"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

var (
	// rootHubPath splits a path in sysfs into the root hub's directory, its controller and its bus number.
	rootHubPath = regexp.MustCompile(`^(.*/devices/(.+)/usb([0-9]+))(?:$|/[0-9]+-)`)
	// autoID is the part of a platform device's name that depends on the probe order, as in "xhci-hcd.0.auto".
	autoID = regexp.MustCompile(`\.[0-9]+\.auto\b`)
)

// Buses returns the USB root hubs with the kernel's current numbers, sorted by number.
func (h Host) Buses() []Bus {
	links, _ := filepath.Glob(filepath.Join(h.Sysfs, "bus", "usb", "devices", "usb*"))
	if len(links) == 0 { // a sandbox may hide /sys/bus
		links, _ = filepath.Glob(filepath.Join(h.Sysfs, "class", "tty", "tty[AU]*"))
	}
	var buses []Bus
	for _, link := range links {
		path, _ := filepath.EvalSymlinks(link)
		if parts := rootHubPath.FindStringSubmatch(path); parts != nil {
			version, _, _ := strings.Cut(attribute(parts[1], "version"), ".") // a kernel update can turn 3.00 into 3.10
			number, _ := strconv.Atoi(parts[3])
			buses = append(buses, Bus{Controller: autoID.ReplaceAllString(parts[2], ""), Version: version, Number: number})
		}
	}
	slices.SortFunc(buses, func(a, b Bus) int { return cmp.Compare(a.Number, b.Number) })
	return slices.Compact(buses)
}

// Unbound returns the USB devices that have neither a tty nor a kernel driver.
func (h Host) Unbound() []Unbound {
	var all []Unbound
	devices, _ := filepath.Glob(filepath.Join(h.Sysfs, "bus", "usb", "devices", "*-*"))
	for _, device := range devices {
		// Check the drivers first: reading a device's strings blocks while a driver probes it.
		drivers := driversOf(device)
		isClaimed := slices.Equal(drivers, []string{"usbfs"})
		if len(drivers) > 0 && !isClaimed {
			continue
		}
		c := Candidate{Path: device, VID: attribute(device, "idVendor"), Interface: "00", Skip: SkipNoTTY}
		if ttys, _ := filepath.Glob(filepath.Join(device, "*:*", "tty*")); c.VID == "" || len(ttys) > 0 {
			continue
		}
		c.readUSB(device)
		c.Class = attribute(filepath.Join(device, c.PortPath+":1.0"), "bInterfaceClass")
		all = append(all, Unbound{Candidate: c, IsClaimed: isClaimed, IsBlocked: attribute(device, "authorized") == "0"})
	}
	return all
}
