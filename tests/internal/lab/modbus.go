package lab

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// ModbusWire returns how long reading n registers takes on an 8N1 bus, including the inter-frame gaps after the
// request and the response. It also returns the length of a gap, which the standard sets at 3.5 characters of 11
// bits.
func ModbusWire(baud, n int) (transaction, silence time.Duration) {
	bit := time.Second / time.Duration(baud)
	silence = bit * 77 / 2
	return time.Duration(8+5+2*n)*10*bit + 2*silence, silence
}

// NewModbusBus returns a tty that simulates Modbus RTU unit 1. Each holding register contains its own address.
// Responses are delayed by the transmission time at the given baud rate.
func NewModbusBus(tb testing.TB, baud int) *TTY {
	tb.Helper()
	return NewModbusBusOf(tb, baud, map[byte]time.Duration{1: 0})
}

// NewModbusBusOf is like NewModbusBus, but simulates several units. takes gives each unit's response delay, during
// which it ignores further requests.
func NewModbusBusOf(tb testing.TB, baud int, takes map[byte]time.Duration) *TTY {
	tb.Helper()
	tty := NewTTY(tb)
	var serving sync.WaitGroup

	serving.Go(func() {
		var free time.Time
		deafUntil := map[byte]time.Time{}
		for from := bufio.NewReader(tty); ; {
			request, err := from.Peek(8)
			if err != nil {
				return
			}
			if request[1] != 3 || !bytes.Equal(request, sealed(bytes.Clone(request[:6]))) {
				_, _ = from.Discard(1)
				continue
			}

			unit, first, n := request[0], binary.BigEndian.Uint16(request[2:]), int(request[5])
			answer := ModbusResponse(unit, first, n)
			_, _ = from.Discard(8)

			transaction, silence := ModbusWire(baud, n)
			delay, exists := takes[unit]
			if !exists || time.Now().Before(deafUntil[unit]) {
				continue
			}
			if delay > 0 {
				due := time.Now().Add(delay + transaction - silence)
				deafUntil[unit] = due
				serving.Go(func() {
					Pass(tb, time.Until(due))
					_, _ = tty.Write(answer) // fails when the test ends
				})
				continue
			}

			free = time.Now().Add(max(time.Until(free), 0) + transaction)
			waitUntil(free.Add(-silence))
			if _, err := tty.Write(answer); err != nil {
				return
			}
		}
	})

	tb.Cleanup(func() {
		_ = tty.SetDeadline(time.Unix(1, 0))
		serving.Wait()
	})
	return tty
}

// ModbusRead returns the RTU frames of a read of n registers from unit 1. Each register contains its own address.
func ModbusRead(first uint16, n int) (request, response []byte) {
	request = append(binary.BigEndian.AppendUint16([]byte{1, 3}, first), 0, byte(n))
	return sealed(request), ModbusResponse(1, first, n)
}

// ModbusResponse returns the RTU frame with which a unit responds to a read of n registers.
func ModbusResponse(unit byte, first uint16, n int) []byte {
	response := []byte{unit, 3, byte(2 * n)}
	for i := range n {
		response = binary.BigEndian.AppendUint16(response, first+uint16(i))
	}
	return sealed(response)
}

// sealed appends the Modbus RTU CRC to p.
func sealed(p []byte) []byte {
	sum := uint16(0xffff)
	for i := range 8 * len(p) {
		carry := (sum^uint16(p[i/8]>>(i%8)))&1 == 1
		if sum >>= 1; carry {
			sum ^= 0xa001
		}
	}
	return binary.LittleEndian.AppendUint16(p, sum)
}

// ErrWrongValue means that a response was well-formed, but contained the values of the wrong registers.
var ErrWrongValue = errors.New("wrong value")

// ModbusMaster is a strict client for a NewModbusBus. It discards pending input before each request, and checks
// the response's unit, function, size and CRC.
type ModbusMaster struct {
	Conn interface {
		End
		syscall.Conn
	}
	TCP     bool          // use Modbus TCP instead of RTU
	Unit    byte          // unit to query; defaults to 1
	Timeout time.Duration // response timeout; defaults to 1 s

	transaction uint16
}

// Read reads n registers starting at address first, and checks their values.
func (m *ModbusMaster) Read(first uint16, n int) error {
	unit := max(m.Unit, 1)
	request := append(binary.BigEndian.AppendUint16([]byte{unit, 3}, first), 0, byte(n))
	head, size := []byte{unit, 3, byte(2 * n)}, 5+2*n
	if m.transaction++; m.TCP {
		id := binary.BigEndian.AppendUint16(nil, m.transaction)
		request = bytes.Join([][]byte{id, {0, 0, 0, 6}, request}, nil)
		head, size = bytes.Join([][]byte{id, {0, 0, 0, byte(3 + 2*n)}, head}, nil), 9+2*n
	} else {
		request = sealed(request)
	}

	answer := make([]byte, size)
	if raw, err := m.Conn.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) {
			for got := 1; got > 0; {
				got, _ = unix.Read(int(fd), answer)
			}
		})
	}

	_ = m.Conn.SetDeadline(time.Now().Add(cmp.Or(m.Timeout, time.Second)))
	if _, err := m.Conn.Write(request); err != nil {
		return err
	}

	if _, err := io.ReadFull(m.Conn, answer[:len(head)]); err != nil {
		return err
	}
	if !bytes.HasPrefix(answer, head) {
		return fmt.Errorf("the answer begins with % x", answer[:len(head)])
	}
	if _, err := io.ReadFull(m.Conn, answer[len(head):]); err != nil {
		return err
	}

	if !m.TCP && !bytes.Equal(answer, sealed(bytes.Clone(answer[:size-2]))) {
		return errors.New("wrong CRC")
	}
	for i := range n {
		if value := binary.BigEndian.Uint16(answer[len(head)+2*i:]); value != first+uint16(i) {
			return fmt.Errorf("%w: %d in register %d", ErrWrongValue, value, first+uint16(i))
		}
	}
	return nil
}
