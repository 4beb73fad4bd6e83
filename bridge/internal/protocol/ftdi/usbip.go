package ftdi

import (
	"encoding/binary"
	"errors"
	"fmt"
)

// ErrProtocol is wrapped by the errors for input that is not a valid USB/IP command.
var ErrProtocol = errors.New("not a USB/IP command")

// These are the message types, from the first word of a USB/IP message.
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

// These are the status codes of a completed URB. Failures are negated Linux error numbers.
const (
	statusOK       = 0
	statusStall    = -32  // EPIPE: the chip refuses the request
	statusUnlinked = -104 // ECONNRESET
)

// urb is a USB request block: one transfer that is waiting for its reply.
type urb struct {
	Number uint32
	Length uint32 // the size of the data for an OUT transfer, or of the buffer for an IN transfer
}

// command is a USB/IP message from the kernel.
type command struct {
	urb
	isUnlink bool
	target   uint32 // the number of the URB to unlink
	isIn     bool
	endpoint uint32
	setup    setup  // valid only for endpoint 0
	data     []byte // aliases the buffer that was passed to decode
}

// setup is a control request (USB 2.0, 9.3).
type setup struct {
	kind, request uint8
	value, index  uint16
}

// decode decodes the first command in b, and returns it with its size in bytes. The size is 0 if the
// command is incomplete.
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

// appendReply appends the header of a reply to dst. length is the number of bytes that were transferred.
func appendReply(dst []byte, kind, number uint32, status int32, length int) []byte {
	var h [headerSize]byte
	binary.BigEndian.PutUint32(h[0:], kind)
	binary.BigEndian.PutUint32(h[4:], number)
	binary.BigEndian.PutUint32(h[20:], uint32(status))
	binary.BigEndian.PutUint32(h[24:], uint32(length))
	return append(dst, h[:]...)
}
