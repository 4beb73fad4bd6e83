package usbip

import (
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/tests/internal/usbip/chip"
)

// Speed is the device speed to pass to vhci_hcd: full speed, with 64-byte bulk packets.
const Speed = 2

// room is the device's buffer size for each direction, in bytes. A full buffer blocks the writer.
const room = 64 << 10

// ErrUnplugged is returned by Write while the device is not plugged in.
var ErrUnplugged = errors.New("the device is not plugged in")

// Kind selects the chip to emulate.
type Kind uint8

// The kinds of chips. ACM is the zero value.
const (
	ACM     Kind = iota // a CDC-ACM modem: /dev/ttyACM0
	CP2102              // /dev/ttyUSB0
	FT232B              // /dev/ttyUSB0; with FTDI's latency timer
	CP2102N             // /dev/ttyUSB0; the Linux driver rounds to the nearest supported baud rate
)

func (k Kind) isCP210x() bool { return k == CP2102 || k == CP2102N }

// Config sets the device's chip and descriptors. The zero value is a CDC-ACM device 2341:0043 without a serial
// number.
type Config struct {
	Kind                  Kind
	VID, PID              uint16 // defaults: 2341:0043 (ACM), 10c4:ea60 (CP2102, CP2102N), 0403:6001 (FT232B)
	Serial                string // optional
	Manufacturer, Product string // defaults: "SerialSpan" and "test device"
}

// Change is the state after a control transfer that changed it.
type Change struct {
	chip.State
	// After is the total number of bytes received from the host before the change.
	After uint64
	// At is the time of the change, with a monotonic clock reading.
	At time.Time
}

// Transfer is a control transfer that came from the host.
type Transfer struct {
	chip.Setup
	At time.Time // when it was received
}

// Device is an emulated device. All methods are safe for concurrent use.
type Device struct {
	config Config
	decode chip.Decode

	mu       sync.Mutex
	changed  sync.Cond // signalled when the fields below change
	closed   bool
	deadline time.Time
	timer    *time.Timer // wakes blocked calls at the deadline; nil if there is none

	host    io.Writer // nil while unplugged
	said    []byte    // data from Write, waiting for the host
	heard   []byte    // from the host, waiting for Read
	total   uint64    // total bytes received from the host
	state   chip.State
	history []Change
	asked   []Transfer      // every control transfer received
	inputs  line.ModemLines // set by SetModem
	in      []request       // bulk reads waiting for data in d.said
	out     []request       // bulk writes waiting for space in d.heard
	notify  []request       // interrupt reads that wait for a change of inputs
	news    bool            // inputs has changed since it was last reported to the host
	stalls  int             // number of upcoming bulk reads to fail; see StallReads
	ftdi    ftdi            // used only for an FT232B
}

// New returns a device that is not plugged in.
func New(config Config) *Device {
	d := &Device{config: config, decode: chip.ACM}
	d.changed.L = &d.mu

	c := &d.config
	vid, pid := uint16(0x2341), uint16(0x0043)
	switch c.Kind {
	case CP2102, CP2102N:
		d.decode, vid, pid = chip.CP210x, 0x10c4, 0xea60
	case FT232B:
		d.decode, vid, pid = chip.FTDI, 0x0403, 0x6001
	}

	if c.VID == 0 && c.PID == 0 {
		c.VID, c.PID = vid, pid
	}
	if c.Manufacturer == "" {
		c.Manufacturer = "SerialSpan"
	}
	if c.Product == "" {
		c.Product = "test device"
	}
	return d
}

// Read reads bytes that the host wrote to the port. It blocks until there are some, even while unplugged. It can
// fail with os.ErrDeadlineExceeded or net.ErrClosed.
func (d *Device) Read(p []byte) (int, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := d.wait(func() bool { return len(d.heard) > 0 }); err != nil {
		return 0, err
	}
	n := copy(p, d.heard)
	d.heard = d.heard[n:]
	d.answerWrites()
	return n, nil
}

// Write sends p from the device to the host, and blocks while the buffer is full. It can fail with ErrUnplugged,
// os.ErrDeadlineExceeded or net.ErrClosed after a partial write.
func (d *Device) Write(p []byte) (int, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for n := 0; n < len(p); {
		if err := d.wait(func() bool { return d.host == nil || len(d.said) < room }); err != nil {
			return n, err
		}
		if d.host == nil {
			return n, ErrUnplugged
		}
		part := p[n:min(len(p), n+room-len(d.said))]
		d.said = append(d.said, part...)
		n += len(part)
		d.answerReads()
	}
	return len(p), nil
}

// wait blocks until ready returns true, the device is closed or the deadline passes. Being ready takes precedence
// over the deadline. d.mu must be held.
func (d *Device) wait(ready func() bool) error {
	for {
		switch {
		case d.closed:
			return net.ErrClosed
		case ready():
			return nil
		case !d.deadline.IsZero() && !time.Now().Before(d.deadline):
			return os.ErrDeadlineExceeded
		}
		d.changed.Wait()
	}
}

// SetDeadline sets the deadline for pending and future calls to Read and Write. The zero time clears it.
func (d *Device) SetDeadline(when time.Time) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.timer != nil {
		d.timer.Stop()
		d.timer = nil
	}
	if d.deadline = when; !when.IsZero() {
		d.timer = time.AfterFunc(time.Until(when), func() {
			d.mu.Lock()
			defer d.mu.Unlock()
			d.changed.Broadcast()
		})
	}
	d.changed.Broadcast()
	return nil
}

// Close makes Read and Write return net.ErrClosed. To unplug the device, close the stream passed to Serve instead.
func (d *Device) Close() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.timer != nil {
		d.timer.Stop()
	}
	d.ftdi.stop()
	d.closed = true
	d.changed.Broadcast()
	return nil
}

// State returns the settings most recently sent by the driver. Plugging the device in resets them.
func (d *Device) State() chip.State {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.state
}

// History returns every state since New, oldest first.
func (d *Device) History() []Change {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.history)
}

// Transfers returns every control transfer since New, oldest first. Tests use them to follow the driver's
// progress.
func (d *Device) Transfers() []Transfer {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.asked)
}

// SetModem sets the inputs CTS, DSR, DCD and RI. CDC-ACM devices and the FT232B notify the host immediately, while
// a CP2102 must be polled. CDC-ACM has no CTS.
func (d *Device) SetModem(on line.ModemLines) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.news = d.news || on != d.inputs
	d.inputs = on
	d.answerNotify()
	if d.config.Kind == FT232B {
		d.answerReads()
	}
}

// StallReads fails the next two bulk reads with EPIPE, as a glitch on the bus does. Linux's usb-serial
// drivers have only two, and do not resubmit them until the tty is reopened. The chip itself keeps working.
func (d *Device) StallReads() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.stalls = 2
	d.answerReads()
}

// set updates the state, and records any change in the history. d.mu must be held.
func (d *Device) set(s chip.State) {
	if s != d.state {
		d.state = s
		d.history = append(d.history, Change{State: s, After: d.total, At: time.Now()})
	}
}
