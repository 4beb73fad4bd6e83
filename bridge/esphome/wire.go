package esphome

import (
	"encoding/binary"
	"errors"
	"fmt"
	"iter"

	"google.golang.org/protobuf/encoding/protowire"
)

// maxMessage is the largest size of a message, in bytes. Clients send each write of a program as one
// message, up to this size.
const maxMessage = 65535

// errTooLong ends the connection of a client whose message exceeds maxMessage. No known client sends
// such a message.
var errTooLong = fmt.Errorf("message exceeds %d bytes", maxMessage)

// message is a message of the API, in either direction.
type message struct {
	number uint16
	body   []byte
}

// cutPlain splits the first unencrypted message off buf. ok is false if the message is incomplete.
func cutPlain(buf []byte) (m message, rest []byte, ok bool, err error) {
	if len(buf) == 0 {
		return m, buf, false, nil
	}
	if buf[0] != 0 {
		return m, nil, false, fmt.Errorf("message begins with %#x", buf[0])
	}

	length, n := binary.Uvarint(buf[1:])
	if n < 0 || n > 4 || length > maxMessage {
		return m, nil, false, errTooLong
	}
	if n == 0 {
		return m, buf, false, nil
	}

	number, k := binary.Uvarint(buf[1+n:])
	if k < 0 || k > 3 || number > 1<<16-1 {
		return m, nil, false, errors.New("message number exceeds 16 bits")
	}

	if head := 1 + n + k; k > 0 && len(buf)-head >= int(length) {
		return message{uint16(number), buf[head : head+int(length)]}, buf[head+int(length):], true, nil
	}
	return m, buf, false, nil
}

func appendPlain(dst []byte, m message) []byte {
	dst = binary.AppendUvarint(append(dst, 0), uint64(len(m.body)))
	return append(binary.AppendUvarint(dst, uint64(m.number)), m.body...)
}

// cutFrame splits the first encrypted frame off buf, and returns its body. ok is false if the frame is
// incomplete.
func cutFrame(buf []byte) (body, rest []byte, ok bool, err error) {
	if len(buf) > 0 && buf[0] != 1 {
		return nil, nil, false, fmt.Errorf("frame begins with %#x", buf[0])
	}
	if len(buf) < 3 || len(buf)-3 < int(binary.BigEndian.Uint16(buf[1:])) {
		return nil, buf, false, nil
	}
	end := 3 + int(binary.BigEndian.Uint16(buf[1:]))
	return buf[3:end], buf[end:], true, nil
}

func appendFrame(dst, body []byte) []byte {
	dst = binary.BigEndian.AppendUint16(append(dst, 1), uint16(len(body)))
	return append(dst, body...)
}

// fields iterates over the fields of a message, each as a number or as bytes. It stops at the first
// invalid field.
func fields(body []byte) iter.Seq2[protowire.Number, field] {
	return func(yield func(protowire.Number, field) bool) {
		for len(body) > 0 {
			number, kind, n := protowire.ConsumeTag(body)
			if n < 0 {
				return
			}
			body = body[n:]

			var f field
			switch kind {
			case protowire.VarintType:
				f.value, n = protowire.ConsumeVarint(body)
			case protowire.Fixed32Type:
				var v uint32
				v, n = protowire.ConsumeFixed32(body)
				f.value = uint64(v)
			case protowire.BytesType:
				f.data, n = protowire.ConsumeBytes(body)
			default:
				n = protowire.ConsumeFieldValue(number, kind, body)
			}

			if n < 0 || !yield(number, f) {
				return
			}
			body = body[n:]
		}
	}
}

type field struct {
	value uint64
	data  []byte
}

// builder writes the fields of a message. As usual in Protocol Buffers, it leaves out default values.
type builder []byte

func (b *builder) number(n protowire.Number, v uint64) {
	if v != 0 {
		b.always(n, v)
	}
}

// always writes a varint field even if its value is 0. Some clients ignore a response that lacks the
// field.
func (b *builder) always(n protowire.Number, v uint64) {
	*b = protowire.AppendVarint(protowire.AppendTag(*b, n, protowire.VarintType), v)
}

func (b *builder) flag(n protowire.Number, v bool) { b.number(n, protowire.EncodeBool(v)) }

func (b *builder) bytes(n protowire.Number, v []byte) {
	if len(v) > 0 {
		*b = protowire.AppendBytes(protowire.AppendTag(*b, n, protowire.BytesType), v)
	}
}

func (b *builder) text(n protowire.Number, v string) { b.bytes(n, []byte(v)) }

// fixed writes a field of 4 bytes, even if its value is 0, because clients always need the key of an
// entity.
func (b *builder) fixed(n protowire.Number, v uint32) {
	*b = protowire.AppendFixed32(protowire.AppendTag(*b, n, protowire.Fixed32Type), v)
}
