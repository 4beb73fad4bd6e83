package ftdi

import (
	"encoding/binary"
	"errors"
	"fmt"
)

// ErrProtocol is wrapped by the error for bytes that are no USB/IP command.
var ErrProtocol = errors.New("not a USB/IP command")

// The first word of a USB/IP message.
const (
	cmdSubmit = 1
	cmdUnlink = 2
	retSubmit = 3
	retUnlink = 4
)

const (
	headerSize = 48
	// maxTransfer bounds the data of a command. The driver sends 256 bytes at most.
	maxTransfer = 4096
)

// The results of a URB: negative error numbers of Linux.
const (
	statusOK       = 0
	statusStall    = -32  // EPIPE: the chip refuses the request
	statusUnlinked = -104 // ECONNRESET
)

// urb is a USB request block: one transfer that waits for its reply.
type urb struct {
	Number uint32
	Length uint32 // of its data, or of its room for data
}

// command is a message of the kernel.
type command struct {
	urb
	isUnlink bool
	target   uint32 // the URB to unlink
	isIn     bool
	endpoint uint32
	setup    setup  // for endpoint 0
	data     []byte // aliases the input
}

// setup is a control request (USB 2.0, 9.3).
type setup struct {
	kind, request uint8
	value, index  uint16
}

// decode reads the first command of b, and returns its size: 0 if b has only a part of it.
func decode(b []byte) (c command, size int, err error) {
	if len(b) < headerSize {
		return command{}, 0, nil
	}
	word := func(i int) uint32 { return binary.BigEndian.Uint32(b[4*i:]) }
	c.Number = word(1)
	switch kind, direction := word(0), word(3); {
	case kind == cmdUnlink:
		c.isUnlink = true
		c.target = word(5)
		return c, headerSize, nil
	case kind != cmdSubmit || direction > 1:
		return command{}, 0, fmt.Errorf("decode command %d with direction %d: %w", kind, direction, ErrProtocol)
	}
	c.isIn = word(3) == 1
	c.endpoint = word(4)
	c.Length = word(6)
	c.setup = setup{b[40], b[41], binary.LittleEndian.Uint16(b[42:]), binary.LittleEndian.Uint16(b[44:])}
	if c.isIn {
		return c, headerSize, nil
	}
	if c.Length > maxTransfer {
		return command{}, 0, fmt.Errorf("decode transfer of %d bytes: %w: the limit is %d", c.Length, ErrProtocol, maxTransfer)
	}
	size = headerSize + int(c.Length)
	if len(b) < size {
		return command{}, 0, nil
	}
	c.data = b[headerSize:size]
	return c, size, nil
}

// appendReply appends the header of a reply. length bytes were transferred.
func appendReply(dst []byte, kind, number uint32, status int32, length int) []byte {
	var h [headerSize]byte
	binary.BigEndian.PutUint32(h[0:], kind)
	binary.BigEndian.PutUint32(h[4:], number)
	binary.BigEndian.PutUint32(h[20:], uint32(status))
	binary.BigEndian.PutUint32(h[24:], uint32(length))
	return append(dst, h[:]...)
}
