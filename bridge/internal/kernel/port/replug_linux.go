package port

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/mesh/problem"
)

// powerOff is how long a replug cuts the power of a USB port. It is long enough to discharge the
// capacitors of a stick.
const powerOff = 2 * time.Second

// Errors of USB.Replug.
var (
	// ErrNotAlone: other drivers use the USB device too, for example because it is also a
	// disk.
	ErrNotAlone = errors.New("the USB device is more than a serial port")
	// ErrOther: the device in that USB port has different USB IDs.
	ErrOther = errors.New("a different device is plugged in there")
	// ErrMayNot: the agent lacks the necessary permissions.
	ErrMayNot = problem.Advise(errors.New("the agent on the stick's host lacks permission: it needs root and, in a container, a writable /sys, "+
		"which the Home Assistant app never has"), "unplug the stick and plug it back in")
)

// USB gives access to the USB devices of a host. The zero value is for this host; the fields are for tests.
type USB struct {
	// Sysfs is the root of sysfs. Default: /sys.
	Sysfs string
	// AskHub returns the descriptor of the hub with the given sysfs directory. By default it queries the hub.
	AskHub func(folder string) ([]byte, error)
	// Pause waits while a port has no power. Default: time.Sleep.
	Pause func(time.Duration)
}

// Replug has the effect of pulling a USB device out and plugging it in again. place is its port path,
// such as "1-1.2", and ids are its USB IDs, such as "0658:0200". The device may be missing, because some
// devices vanish when they crash. Replug blocks for powerOff.
//
// If the hub can switch the power of individual ports, Replug cycles the power of this port, and
// switched is true. Otherwise the kernel only removes the device and enumerates it again, which does not
// restart every stick.
func (u USB) Replug(place, ids string) (switched bool, err error) {
	u.Sysfs = cmp.Or(u.Sysfs, "/sys")
	if u.AskHub == nil {
		u.AskHub = askHub
	}
	if u.Pause == nil {
		u.Pause = time.Sleep
	}
	if switched, err = u.tryReplug(place, ids); err != nil {
		return switched, fmt.Errorf("replug USB device %s: %w", place, err)
	}
	return switched, nil
}

func (u USB) tryReplug(place, ids string) (switched bool, err error) {
	devices := filepath.Join(u.Sysfs, "bus", "usb", "devices")
	device := filepath.Join(devices, place)
	isThere := exists(device)
	if isThere {
		if have := attribute(device, "idVendor") + ":" + attribute(device, "idProduct"); have != ids {
			return false, fmt.Errorf("%w: %s", ErrOther, have)
		}
		if drivers := driversOf(device); len(drivers) > 1 {
			return false, fmt.Errorf("%w: it uses the drivers %s", ErrNotAlone, strings.Join(drivers, ", "))
		}
	}

	hub, ports := portsAt(devices, place)
	if len(ports) > 0 {
		// USB 2.0, 11.23.2.1, and USB 3.2, 10.15.2.1: byte 3 begins wHubCharacteristics, whose
		// lowest two bits are 01 if each port has its own power switch.
		if descriptor, err := u.AskHub(hub); err == nil && len(descriptor) > 4 && descriptor[3]&3 == 1 {
			return true, u.cyclePower(ports)
		}
	}

	if !isThere {
		return false, fmt.Errorf("%w, and its hub cannot switch power to individual ports", ErrGone)
	}
	if err = set(device, "authorized", "0"); err == nil {
		err = set(device, "authorized", "1")
	}
	return false, err
}

// driversOf returns the different drivers of a USB device's interfaces.
func driversOf(device string) (all []string) {
	interfaces, _ := filepath.Glob(filepath.Join(device, "*:*", "driver"))
	for _, link := range interfaces {
		if name := driver(filepath.Dir(link)); name != "" && !slices.Contains(all, name) {
			all = append(all, name)
		}
	}
	return all
}

// portsAt returns the sysfs directories of the hub and of its ports for a port path. A USB 3 socket has
// two ports, on two hubs, which share their power. portsAt returns no ports if their power cannot be
// switched, because another device uses the second port, or because the kernel is older than 6.0.
func portsAt(devices, place string) (hub string, ports []string) {
	dot := strings.LastIndexByte(place, '.')
	name := place[:max(dot, 0)]
	if dot < 0 { // "1-2" is port 2 of the root hub "usb1"
		dot = strings.IndexByte(place, '-')
		name = "usb" + place[:max(dot, 0)]
	}
	hub = filepath.Join(devices, name)

	found, _ := filepath.Glob(filepath.Join(hub, "*:*", name+"-port"+place[dot+1:]))
	if len(found) != 1 {
		return hub, nil
	}

	ports = found
	if peer := filepath.Join(found[0], "peer"); exists(peer) {
		if exists(filepath.Join(peer, "device")) {
			return hub, nil
		}
		ports = append(ports, peer)
	}

	for _, port := range ports {
		if !exists(filepath.Join(port, "disable")) {
			return hub, nil
		}
	}
	return hub, ports
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// cyclePower switches the power off and on again. It switches it on even after an error.
func (u USB) cyclePower(ports []string) (err error) {
	for _, port := range ports {
		if err = set(port, "disable", "1"); err != nil {
			break
		}
	}
	if err == nil {
		u.Pause(powerOff)
	}
	for _, port := range ports {
		err = errors.Join(err, set(port, "disable", "0"))
	}
	return err
}

func set(dir, attribute, value string) error {
	err := os.WriteFile(filepath.Join(dir, attribute), []byte(value), 0)
	if errors.Is(err, fs.ErrPermission) || errors.Is(err, unix.EROFS) {
		return ErrMayNot
	}
	return err
}

// usbControl is struct usbdevfs_ctrltransfer of linux/usbdevice_fs.h.
type usbControl struct {
	requestType, request uint8
	value, index, length uint16
	timeout              uint32 // in ms
	data                 unsafe.Pointer
}

func askHub(folder string) ([]byte, error) {
	bus, _ := strconv.Atoi(attribute(folder, "busnum"))
	number, _ := strconv.Atoi(attribute(folder, "devnum"))
	speed, _ := strconv.Atoi(attribute(folder, "speed")) // in Mbit/s
	node, err := os.OpenFile(fmt.Sprintf("/dev/bus/usb/%03d/%03d", bus, number), os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	defer func() { _ = node.Close() }()

	const (
		getDescriptor = 6
		classToHost   = 0xa0
		ofHub         = 0x29
		ofFastHub     = 0x2a
		// request is USBDEVFS_CONTROL: _IOWR('U', 0, struct usbdevfs_ctrltransfer).
		request = 3<<30 | unsafe.Sizeof(usbControl{})<<16 | 'U'<<8
	)
	var descriptor [16]byte
	ask := usbControl{
		requestType: classToHost, request: getDescriptor, value: ofHub << 8, length: uint16(len(descriptor)),
		timeout: 1000, data: unsafe.Pointer(&descriptor),
	}
	if speed >= 5000 {
		ask.value = ofFastHub << 8
	}

	n, _, errno := unix.Syscall(unix.SYS_IOCTL, node.Fd(), request, uintptr(unsafe.Pointer(&ask)))
	if errno != 0 {
		return nil, fmt.Errorf("query USB hub: %w", errno)
	}
	return descriptor[:n], nil
}
