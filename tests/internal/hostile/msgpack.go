package main

import (
	"encoding/binary"
	"fmt"
)

// message encodes a memberlist message: a type byte, followed by the fields as a MessagePack map.
func message(kind byte, fields ...any) []byte {
	return appendMap([]byte{kind}, fields...)
}

// appendMap appends a map of at most 15 fields, given as name, value, name, value.
func appendMap(b []byte, fields ...any) []byte {
	b = append(b, 0x80|byte(len(fields)/2))
	for _, f := range fields {
		switch f := f.(type) {
		case string:
			b = appendBytes(b, []byte(f))
		case []byte:
			b = appendBytes(b, f)
		case int:
			b = binary.BigEndian.AppendUint64(append(b, 0xcf), uint64(f))
		case bool:
			b = append(b, map[bool]byte{false: 0xc2, true: 0xc3}[f])
		default:
			panic(fmt.Sprintf("write a %T in MessagePack", f))
		}
	}
	return b
}

// appendBytes appends a MessagePack raw value with a 32-bit length.
func appendBytes(b, raw []byte) []byte {
	return append(binary.BigEndian.AppendUint32(append(b, 0xdb), uint32(len(raw))), raw...)
}
