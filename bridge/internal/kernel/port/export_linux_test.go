//go:build !portable

package port

import (
	"bytes"
	"encoding/binary"

	"github.com/serialspan/serialspan/bridge/line"
)

// ProgramOf exposes programOf for tests with a fake /proc.
var ProgramOf = programOf

// Interruptible runs call on its own thread. stop interrupts it and returns its error.
func Interruptible(call func() error) (stop func() error, err error) {
	i, err := startInterruptible(call)
	if err != nil {
		return nil, err
	}
	return func() error { i.stop(); return i.err }, nil
}

// Kernel encodes r as a little-endian struct serial_rs485.
func Kernel(r line.RS485) []byte {
	var b bytes.Buffer
	if err := binary.Write(&b, binary.LittleEndian, flat(r)); err != nil {
		panic(err)
	}
	return b.Bytes()
}

func flat(r line.RS485) [8]uint32 {
	s := kernelRS485(r)
	return [8]uint32{s.flags, s.before, s.after}
}

// LowLatency applies Open's low-latency setup, using the given sysfs root.
func LowLatency(p *Port, root string) error {
	real := Port{path: p.path, file: p.file}
	return real.lowLatency(root)
}
