package ptyuart

import "golang.org/x/sys/unix"

// serialInfo mirrors the kernel's struct serial_struct.
type serialInfo struct {
	_        [4]int32
	flags    uint32
	_        int32
	divisor  uint32
	baudBase uint32
	_        [3]int32
	_        uintptr
	_        [2]int32
	_        uintptr
}

// Flags of serialInfo (setserial(8)).
const (
	asyncLowLatency = 0x2000
	asyncSpeeds     = 0x1030 // ASYNC_SPD_MASK: these bits select a rate that replaces 38400 baud
	asyncCustom     = 0x0030 // ASYNC_SPD_CUST: that rate is baudBase divided by the divisor
)

// baudBase is the base rate of an FT232R. Dividing it approximates most unusual rates to within 1 %.
const baudBase = 24_000_000

// customSpeed holds the speed settings that a program has made with TIOCSSERIAL. jssc and RXTX request
// unusual rates that way.
type customSpeed struct{ flags, divisor uint32 }

// rate returns the actual baud rate for the rate in the termios structure. They differ only at 38400 baud.
func (s *customSpeed) rate(baud uint32) uint32 {
	if baud != 38400 {
		return baud
	}
	if s.flags == asyncCustom && s.divisor != 0 {
		return max(baudBase/s.divisor, 1)
	}
	if other, ok := map[uint32]uint32{0x10: 57600, 0x20: 115200, 0x1000: 230400, 0x1010: 460800}[s.flags]; ok {
		return other
	}
	return baud
}

func (t *terminal) getSerial(*request) ([]byte, error) {
	s := t.speed.Load()
	return bytesOf(&serialInfo{flags: asyncLowLatency | s.flags, divisor: s.divisor, baudBase: baudBase}), nil
}

// setSerial implements TIOCSSERIAL, and stores the custom speed. The speed takes effect immediately if
// the terminal is set to 38400 baud.
func (t *terminal) setSerial(r *request) ([]byte, error) {
	t.actionMu.Lock()
	defer t.actionMu.Unlock()
	modes, err := t.modes()
	if err != nil {
		return nil, err
	}
	after := &customSpeed{flags: r.word(4) & asyncSpeeds, divisor: r.word(6)}
	before := t.speed.Swap(after)
	if before.rate(modes.Ospeed) != after.rate(modes.Ospeed) {
		err = t.apply(modes, modes)
	}
	if err == unix.EINVAL {
		t.speed.Store(before)
	}
	return nil, err
}
