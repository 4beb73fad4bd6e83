package vhci

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/internal/chans"
	"github.com/serialspan/serialspan/mesh/problem"
)

// These errors say why a stick cannot be plugged in.
var (
	ErrNoModule     = errors.New("the kernel module vhci-hcd is not loaded")
	ErrNotPermitted = errors.New("the agent is not allowed to use vhci-hcd")
	ErrFull         = errors.New("all vhci-hcd ports are in use")
	ErrNoDriver     = errors.New("the kernel module ftdi_sio is not loaded")
)

// alternatives is the advice at the end of errors which suggest that this host may not support virtual sticks.
const alternatives = `"serialspan run" or a PTY`

const (
	controllerDir = "sys/devices/platform/vhci_hcd.0" // holds the files of all vhci controllers
	driverDir     = "sys/bus/usb-serial/drivers/ftdi_sio"
	fullSpeed     = 2 // USB_SPEED_FULL
	// These are the states of a port, from enum usbip_device_status.
	portFree = 4
	portUsed = 6
)

// Controller gives access to the vhci-hcd driver. The zero value uses this host's driver. It is safe for
// concurrent use.
type Controller struct {
	// Root is the directory that contains sys, dev and run. Default: "/".
	Root string

	// lacksDriver is set when a stick got no tty because ftdi_sio is not loaded. Later calls of Plug
	// then fail immediately, until the module is loaded.
	lacksDriver atomic.Bool
}

func (c *Controller) path(names ...string) string {
	return filepath.Join(append([]string{"/", c.Root}, names...)...)
}

func (c *Controller) exists(name string) bool {
	_, err := os.Stat(c.path(name))
	return err == nil
}

// Plug plugs a stick into a free port. The caller must respond to the kernel's commands on the socket,
// and call Prepare.
func (c *Controller) Plug() (socket *Socket, port int, err error) {
	attach, err := os.OpenFile(c.path(controllerDir, "attach"), os.O_WRONLY, 0)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, 0, problem.Advise(ErrNoModule,
			fmt.Sprintf(`run "modprobe vhci-hcd" as root, and to load it at boot, `+
				`run "echo vhci-hcd > /etc/modules-load.d/serialspan.conf" (if the kernel has no such module, use %s)`, alternatives))
	case errors.Is(err, unix.EROFS):
		return nil, 0, problem.Advise(fmt.Errorf("%w: /sys is read-only", ErrNotPermitted),
			"in a container, mount the host's /sys/devices and /dev read-write, or use "+alternatives)
	case errors.Is(err, fs.ErrPermission):
		return nil, 0, problem.Advise(fmt.Errorf("%w: that needs root, but it is running as user %d", ErrNotPermitted, os.Geteuid()),
			"run the agent as root, or use "+alternatives)
	case err != nil:
		return nil, 0, err
	}
	defer func() { _ = attach.Close() }()

	if c.lacksDriver.Load() && !c.exists(driverDir) {
		return nil, 0, errNoDriver()
	}
	ports, err := c.ports()
	if err != nil {
		return nil, 0, err
	}

	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, 0, fmt.Errorf("create socket pair: %w", err)
	}
	defer func() { _ = unix.Close(pair[1]) }() // the kernel has its own reference
	if socket, err = NewSocket(pair[0]); err != nil {
		return nil, 0, err
	}

	for _, p := range ports {
		if p.state != portFree {
			continue
		}
		const deviceID = 1 // the ID matters only to a USB/IP server with several devices
		if _, err = fmt.Fprintf(attach, "%d %d %d %d", p.number, pair[1], deviceID, fullSpeed); err == nil {
			return socket, p.number, nil
		}
		if !errors.Is(err, unix.EBUSY) { // EBUSY means that another stick has just taken the port
			return nil, 0, errors.Join(err, socket.Close())
		}
	}

	_ = socket.Close()
	return nil, 0, problem.Advise(fmt.Errorf("%w: it has %d", ErrFull, len(ports)),
		fmt.Sprintf(`detach a --usb attachment or another USB/IP device ("usbip port" lists them), or use %s`, alternatives))
}

func errNoDriver() error {
	return problem.Advise(ErrNoDriver, fmt.Sprintf(`run "modprobe ftdi_sio" as root (if the kernel has no such module, use %s)`, alternatives))
}

// portStatus is one row of the controller's status file.
type portStatus struct {
	number, state int
	busID         string // the bus ID of the USB device in the port, such as "3-1"
}

// ports returns the status of the controller's USB 2 ports.
func (c *Controller) ports() (all []portStatus, err error) {
	files, _ := filepath.Glob(c.path(controllerDir, "status*")) // Glob fails only for an invalid pattern
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}

		for row := range strings.Lines(string(text)) {
			f := strings.Fields(row) // the columns are: hub port sta spd dev sockfd local_busid
			if len(f) != 7 || f[0] != "hs" {
				continue
			}
			number, badNumber := strconv.Atoi(f[1])
			state, badState := strconv.Atoi(f[2])
			if badNumber == nil && badState == nil {
				all = append(all, portStatus{number, state, f[6]})
			}
		}
	}

	if len(all) == 0 {
		return nil, problem.Advise(fmt.Errorf("read the ports of vhci-hcd: %s lists none", c.path(controllerDir, "status")),
			"update the kernel, or use "+alternatives)
	}
	return all, nil
}

// port returns the status of one port, or the zero value if the controller is gone.
func (c *Controller) port(number int) portStatus {
	all, _ := c.ports()
	for _, p := range all {
		if p.number == number {
			return p
		}
	}
	return portStatus{}
}

// unplugTimeout bounds how long Unplug waits for the kernel.
const unplugTimeout = 2 * time.Second

// Unplug unplugs a stick and closes its socket, even if other processes also have the socket open. It
// waits until the tty is gone, because the next stick may have the same entry in EntryDir.
func (c *Controller) Unplug(socket *Socket, entry string) {
	node := c.nodeOf(entry)
	socket.shutDown()
	_ = socket.Close()
	if node != "" {
		_ = poll(context.Background(), unplugTimeout, func() bool { return !c.exists(node) || c.nodeOf(entry) != node })
	}

	// If the wait has timed out, the entry would otherwise lead programs to the next tty with that number.
	c.removeEntries(func(name, to string) bool { return (name == entry && to == node) || !c.exists(to) })
}

// pollPause is the interval at which sysfs is polled. sysfs offers no notifications for these changes.
const pollPause = 20 * time.Millisecond

// poll calls isDone repeatedly until it returns true. It returns the context's error if ctx is done or
// the timeout expires first.
func poll(ctx context.Context, timeout time.Duration, isDone func() bool) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	tick := time.Tick(pollPause)
	for !isDone() {
		if !chans.Wait(ctx, tick) {
			return ctx.Err()
		}
	}
	return nil
}
