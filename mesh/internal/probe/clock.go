package probe

import "encoding/binary"

// clockLen is the length of an encoded Clock: Process (4 bytes) and Millis (8 bytes), both big endian.
const clockLen = 4 + 8

// Clock is a reading of a monotonic clock of a member's process. The mesh only carries it. The zero value means none.
type Clock struct {
	Process uint32 // identifies the clock
	Millis  uint64
}

// Bytes encodes c. It returns nil if c names no process.
func (c Clock) Bytes() []byte {
	if c.Process == 0 {
		return nil
	}
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint32(nil, c.Process), c.Millis)
}

// ParseClock is the reverse of Clock.Bytes. It ignores extra bytes, and returns the zero value if b holds no clock.
func ParseClock(b []byte) Clock {
	if len(b) < clockLen || binary.BigEndian.Uint32(b) == 0 {
		return Clock{}
	}
	return Clock{Process: binary.BigEndian.Uint32(b), Millis: binary.BigEndian.Uint64(b[4:])}
}
