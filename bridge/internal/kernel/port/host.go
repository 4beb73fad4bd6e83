package port

// Host reads the serial hardware of a host. It opens no tty.
type Host struct {
	Sysfs string // root of sysfs
	Dev   string // directory of the device nodes
}

// ThisHost returns the host on which this process runs.
func ThisHost() Host { return Host{Sysfs: "/sys", Dev: "/dev"} }

// Bus is a USB root hub. Controller and Version identify it across boots.
type Bus struct {
	Controller string `json:"controller"` // path below /sys/devices
	Version    string `json:"version"`    // major USB version; an xHCI controller has a bus for "2" and one for "3"
	Number     int    `json:"number"`     // the 1 in the port path "1-4.2"
}

// Unbound is a USB device that could be a serial port, but has no tty. Its Path is in sysfs.
type Unbound struct {
	Candidate
	IsClaimed bool // a program uses it through usbfs
	IsBlocked bool // the kernel has not authorized it
}
