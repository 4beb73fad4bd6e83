package attach_test

import (
	"encoding/binary"
	"io"
	"slices"
	"sync"

	"github.com/serialspan/serialspan/bridge/line"
)

// usbDriver imitates the vhci-hcd and ftdi_sio drivers of Linux 6.1. It shares no code with the emulated chip
// under test.
type usbDriver struct {
	conn io.ReadWriteCloser
	gone chan struct{} // closed when the stick is unplugged

	mu        sync.Mutex
	changed   *sync.Cond
	number    uint32
	waiting   map[uint32]chan []byte // replies by sequence number; a nil reply means a USB stall
	isIn      map[uint32]bool
	reads     []uint32 // sequence numbers of the pending bulk-IN URBs
	isOpen    bool
	throttled bool
	unplugged bool
	received  []byte
	statuses  []byte // modem status values received, without repeats
	set       line.Settings
}

func newUSBDriver(conn io.ReadWriteCloser) *usbDriver {
	d := &usbDriver{conn: conn, gone: make(chan struct{}), waiting: map[uint32]chan []byte{}, isIn: map[uint32]bool{}, set: line.Settings{Baud: 9600, DataBits: 8}}
	d.changed = sync.NewCond(&d.mu)
	go d.receive()
	return d
}

func (d *usbDriver) receive() {
	defer close(d.gone)
	for {
		var head [48]byte
		_, err := io.ReadFull(d.conn, head[:])
		number, status, length := binary.BigEndian.Uint32(head[4:]), binary.BigEndian.Uint32(head[20:]), binary.BigEndian.Uint32(head[24:])

		d.mu.Lock()
		data := []byte{}
		if d.isIn[number] {
			data = make([]byte, length)
		}
		d.mu.Unlock()
		if err == nil {
			_, err = io.ReadFull(d.conn, data)
		}
		if status != 0 {
			data = nil
		}

		d.mu.Lock()
		if d.unplugged = err != nil; !d.unplugged {
			d.completeLocked(number, data)
		}
		d.changed.Broadcast()
		d.mu.Unlock()
		if err != nil {
			return
		}
	}
}

func (d *usbDriver) completeLocked(number uint32, data []byte) {
	at := slices.Index(d.reads, number)
	if at < 0 {
		d.waiting[number] <- data // blocks forever on a duplicate reply
		delete(d.waiting, number)
		return
	}
	d.reads = slices.Delete(d.reads, at, at+1)
	for packet := range slices.Chunk(data, 64) {
		if status := packet[0] >> 4; len(d.statuses) == 0 || d.statuses[len(d.statuses)-1] != status {
			d.statuses = append(d.statuses, status)
		}
		d.received = append(d.received, packet[2:]...)
	}
	d.submitReadsLocked()
}

func (d *usbDriver) submitReadsLocked() {
	for d.isOpen && !d.throttled && len(d.reads) < 2 {
		d.sendLocked(nil, 1, 1, 1, 0, 512)
		d.reads = append(d.reads, d.number)
	}
}

// sendLocked sends a USB/IP command. tail holds the setup packet and any data.
func (d *usbDriver) sendLocked(tail []byte, kind, direction, endpoint, target, length uint32) <-chan []byte {
	d.number++
	reply := make(chan []byte, 1)
	d.waiting[d.number], d.isIn[d.number] = reply, direction == 1
	var b []byte
	for _, word := range []uint32{kind, d.number, 1, direction, endpoint, target, length, 0, 0, 0} {
		b = binary.BigEndian.AppendUint32(b, word)
	}
	if tail == nil {
		tail = make([]byte, 8)
	}
	_, _ = d.conn.Write(append(b, tail...)) // receive notices an unplugged stick
	return reply
}

func (d *usbDriver) call(tail []byte, kind, direction, endpoint, target, length uint32) []byte {
	d.mu.Lock()
	reply := d.sendLocked(tail, kind, direction, endpoint, target, length)
	d.mu.Unlock()
	select {
	case data := <-reply:
		return data
	case <-d.gone:
		return nil
	}
}

// request sends an FTDI vendor control request.
func (d *usbDriver) request(request byte, value, index uint16) {
	d.call([]byte{0x40, request, byte(value), byte(value >> 8), byte(index), byte(index >> 8), 0, 0}, 1, 0, 0, 0, 0)
}

func (d *usbDriver) frame() uint16 { return uint16(d.set.DataBits) | uint16(d.set.Parity)<<8 }

func (d *usbDriver) sendLine() {
	codes := map[uint32]uint16{1200: 0x09c4, 9600: 0x4138, 19200: 0x809c, 74880: 0xc028, 115200: 0x001a}
	d.request(4, d.frame(), 0)
	d.request(3, codes[d.set.Baud], 0)
}

func (d *usbDriver) sendFlow() {
	d.request(2, 0, map[line.Flow]uint16{line.FlowRTSCTS: 0x100}[d.set.Flow])
}

func (d *usbDriver) open() {
	d.request(0, 0, 0)
	d.sendLine()
	d.sendFlow()
	d.locked(func() { d.isOpen, d.throttled, d.received = true, false, nil })
	d.request(1, 0x0303, 0)
}

func (d *usbDriver) tcsetattr(s line.Settings) {
	if s != d.set {
		d.set = s
		d.sendLine()
	}
	d.sendFlow()
}

// close sends what the kernel sends on the last close of a tty with HUPCL set.
func (d *usbDriver) close() {
	d.request(2, 0, 0)
	d.request(1, 0x0300, 0)
	var reads []uint32
	d.locked(func() { d.isOpen, reads = false, slices.Clone(d.reads) })
	for _, number := range reads {
		d.call(nil, 2, 0, 0, number, 0)
	}
	d.locked(func() { d.reads = nil })
}

func (d *usbDriver) locked(f func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	f()
	d.submitReadsLocked()
}

// inputs reads the modem status like TIOCMGET. Bits 0 to 3 are CTS, DSR, RI and DCD.
func (d *usbDriver) inputs() byte {
	return d.call([]byte{0xc0, 5, 0, 0, 0, 0, 2, 0}, 1, 1, 0, 0, 2)[0] >> 4
}

func (d *usbDriver) Write(p []byte) (n int, err error) {
	for piece := range slices.Chunk(p, 256) {
		if d.call(append(make([]byte, 8), piece...), 1, 0, 2, 0, uint32(len(piece))) == nil {
			return n, io.ErrClosedPipe
		}
		n += len(piece)
	}
	return n, nil
}

func (d *usbDriver) Read(p []byte) (int, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for len(d.received) == 0 {
		if d.unplugged {
			return 0, io.EOF
		}
		d.changed.Wait()
	}
	n := copy(p, d.received)
	d.received = d.received[n:]
	return n, nil
}

func (d *usbDriver) isUnplugged() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.unplugged
}

// preset applies initial settings, as the agent does for a new tty.
func (d *usbDriver) preset(s line.Settings) {
	d.open()
	d.tcsetattr(s)
	d.close()
}
