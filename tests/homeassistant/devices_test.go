package homeassistant

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/nodejs"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/internal/recipe"
)

// adapter is a USB serial adapter on shed. A simulated device reads and writes it, also across replugs. What the
// device writes while the adapter is unplugged is lost.
type adapter struct {
	*io.PipeReader
	house    *house
	number   int
	node     string // such as ttyUSB0
	ids      string // VID:PID
	product  string
	serial   string
	onUnplug func() // may be nil
	toDevice *io.PipeWriter
	tty      atomic.Pointer[lab.TTY] // nil while the adapter is unplugged
	isMuted  atomic.Bool             // what the device writes is lost
}

// newAdapter plugs a new adapter into shed.
func (h *house) newAdapter(ids string) *adapter { return h.newProduct(ids, "Adapter") }

// newProduct is newAdapter for a device that is recognised by its USB product name.
func (h *house) newProduct(ids, product string) *adapter {
	n := len(h.adapters)
	a := &adapter{house: h, number: n, node: fmt.Sprint("ttyUSB", n), ids: ids, product: product, serial: fmt.Sprint("A7K3M9Q", n)}
	a.PipeReader, a.toDevice = io.Pipe()
	h.adapters = append(h.adapters, a)
	a.plug()
	return a
}

func (a *adapter) plug() {
	tty := lab.NewTTY(a.house.t)
	a.house.shed.PlugNumbered(a.node, tty.Path, a.ids, a.product, a.serial)
	a.house.shed.Namespace.AnnounceTTY(a.house.t, "add", a.node)
	a.tty.Store(tty)
	a.house.devices.Go(func() { _, _ = io.Copy(a.toDevice, tty) })
}

func (a *adapter) unplug() {
	a.house.shed.Unplug(a.node)
	a.tty.Swap(nil).Unplug()
	if a.onUnplug != nil {
		a.onUnplug()
	}
	a.house.shed.Namespace.AnnounceTTY(a.house.t, "remove", a.node)
}

func (a *adapter) Write(p []byte) (int, error) {
	if tty := a.tty.Load(); tty != nil && !a.isMuted.Load() {
		_, _ = tty.Write(p) // fails if the adapter is being unplugged
	}
	return len(p), nil
}

// close ends the reads and writes of the adapter's device.
func (a *adapter) close() {
	_ = a.PipeReader.Close()
	if tty := a.tty.Swap(nil); tty != nil {
		tty.Unplug()
	}
}

// reading is what every simulated device of the house measures at a time: the age of the house in seconds. So a
// value in Home Assistant shows when the device produced it.
func (h *house) reading(at time.Time) int { return int(at.Sub(h.built).Seconds()) }

// newSender plugs in a device that sends each reading once, unasked.
func (h *house) newSender(format func(reading int) string) *adapter {
	a := h.newAdapter(recipe.FTDI)
	h.devices.Go(func() { _, _ = io.Copy(io.Discard, a) })
	h.devices.Go(func() {
		for n := h.reading(time.Now()) + 1; sleep(h.t.Context(), time.Until(h.built.Add(time.Duration(n)*time.Second))); n++ {
			_, _ = io.WriteString(a, format(n))
		}
	})
	return a
}

// newScale plugs in a device that sends each reading as a line. The offset makes a torn line a wrong value.
func (h *house) newScale() *adapter {
	return h.newSender(func(reading int) string { return fmt.Sprintf("%d\r\n", scaleOffset+reading) })
}

const scaleOffset = 500000

// newMeter plugs in a DSMR 5 meter, whose reading is the power in W.
func (h *house) newMeter() *adapter {
	id := fmt.Sprintf("%X", fmt.Sprint("METER", len(h.adapters)))
	return h.newSender(func(reading int) string {
		telegram := fmt.Sprintf("/LAB5\\2METER\r\n\r\n1-3:0.2.8(50)\r\n0-0:96.1.1(%s)\r\n1-0:1.7.0(%06.3f*kW)\r\n!", id, float64(reading)/1000)
		return fmt.Sprintf("%s%04X\r\n", telegram, crc16(0, []byte(telegram)))
	})
}

// crc16 is the CRC of DSMR if sum is 0, and that of Modbus if sum is 0xffff.
func crc16(sum uint16, p []byte) uint16 {
	for _, b := range p {
		sum ^= uint16(b)
		for range 8 {
			sum = sum>>1 ^ 0xa001*(sum&1)
		}
	}
	return sum
}

// The Modbus functions that a unit knows. All their requests have 8 bytes.
const readHolding, readInput, writeRegister = 3, 4, 6

// unit is Modbus RTU unit 1. Each register in offsets has the reading plus its offset, and all others have 0.
type unit struct {
	*adapter
	offsets map[uint16]int

	mu      sync.Mutex
	written map[uint16]int // how often each value has been written
	values  uint16         // the number of calls to newValue
}

func (h *house) newUnit(offsets map[uint16]int) *unit {
	u := &unit{adapter: h.newAdapter(recipe.FTDI), offsets: offsets, written: map[uint16]int{}}
	h.devices.Go(u.serve)
	return u
}

func (u *unit) serve() {
	withCRC := func(p []byte) []byte { return binary.LittleEndian.AppendUint16(slices.Clone(p), crc16(0xffff, p)) }
	for requests := bufio.NewReader(u); ; {
		request, err := requests.Peek(8)
		if err != nil {
			return
		}
		if request[0] != 1 || !bytes.Equal(request, withCRC(request[:6])) {
			_, _ = requests.Discard(1)
			continue
		}
		_, _ = u.Write(withCRC(u.respond(request[:6])))
		_, _ = requests.Discard(8)
	}
}

func (u *unit) respond(request []byte) []byte {
	function, address, argument := request[1], binary.BigEndian.Uint16(request[2:]), binary.BigEndian.Uint16(request[4:])
	switch function {
	case writeRegister:
		u.mu.Lock()
		defer u.mu.Unlock()
		u.written[argument]++
		return request
	case readHolding, readInput:
		response := []byte{1, function, byte(2 * argument)}
		for i := range argument {
			value := 0
			if offset, isUsed := u.offsets[address+i]; isUsed {
				value = offset + u.house.reading(time.Now())
			}
			response = binary.BigEndian.AppendUint16(response, uint16(value))
		}
		return response
	}
	const exception, illegalFunction = 0x80, 1
	return []byte{1, function | exception, illegalFunction}
}

// newValue returns a value for a write that no other write has. In tenths of a degree, it is a valid setpoint.
func (u *unit) newValue() uint16 {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.values++
	return 100 + 5*u.values
}

// writes returns how often each value has been written.
func (u *unit) writes() map[uint16]int {
	u.mu.Lock()
	defer u.mu.Unlock()
	return maps.Clone(u.written)
}

// zwaveIDs is the VID:PID of a Z-Wave stick that has a profile.
const zwaveIDs = "0658:0200"

// stick is a Z-Wave stick whose network has one switch. It keeps its state while it is unplugged.
type stick struct {
	*adapter
	output lab.Buffer
	hand   io.Writer // takes a line "on" or "off" to operate the switch
}

func (h *house) newStick() *stick {
	t, host := h.t, h.shed.Namespace
	port := strconv.Itoa(5555 + len(h.adapters))
	s := &stick{adapter: h.newAdapter(zwaveIDs)}

	cmd := nodejs.Command(t.Context(), t, host, nodejs.ZWaveServerModules(t), "zwave_stick.cjs", "127.0.0.1", port)
	cmd.Env = append(cmd.Env, "STICK_HOME_ID=0x7e57"+port) // Home Assistant tells networks apart by this ID
	cmd.Stdout, cmd.Stderr = &s.output, &s.output
	var err error
	if s.hand, err = cmd.StdinPipe(); err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	h.devices.Go(func() { _ = cmd.Wait() })
	observe.AwaitPrinted(t, "the Z-Wave stick", s.output.String, "Server listening")

	var conn net.Conn
	if err := host.Do(func() (err error) { conn, err = net.Dial("tcp", "127.0.0.1:"+port); return err }); err != nil {
		t.Fatal(err)
	}
	h.devices.Go(func() { _, _ = io.Copy(conn, s.PipeReader) })
	h.devices.Go(func() {
		defer conn.Close()
		_, _ = io.Copy(s.adapter, conn)
	})
	return s
}

// commands returns how often the stick was told to turn the switch "on" or "off".
func (s *stick) commands(position string) int {
	// The end of a SendData request: its length, Binary Switch, Set, and the value.
	set := map[string]string{"on": "2501ff", "off": "250100"}[position]
	return strings.Count(s.output.String(), "03"+set) + strings.Count(s.output.String(), "04"+set)
}
