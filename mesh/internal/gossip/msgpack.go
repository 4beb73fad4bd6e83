package gossip

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
)

// memberlist encodes its messages in MessagePack, with each struct as a map from field names to values. This
// file decodes the messages of other members before memberlist sees them (vet.go). It accepts only what
// memberlist itself would write: no value is longer than maxValue, no value is nested, and no name occurs
// twice. So a message cannot cause a large allocation, and memberlist cannot interpret it differently than we
// do.

const (
	// maxFields limits the fields of a message. memberlist's largest message has 8.
	maxFields = 12
	// maxValue limits the size of a value, in bytes. The longest value is a record.
	maxValue = MaxMeta
)

var errMessage = errors.New("malformed message")

// field is a named value of a message.
type field struct {
	name   string
	kind   fieldKind
	number uint64 // the value if kind is isNumber; 0 or 1 if kind is isBool
	text   []byte // the value if kind is isText
}

type fieldKind int

const (
	isNil fieldKind = iota
	isNumber
	isBool
	isText
)

func number(name string, n uint64) field { return field{name: name, kind: isNumber, number: n} }
func text[T ~string | ~[]byte](name string, t T) field {
	return field{name: name, kind: isText, text: []byte(t)}
}

// fields is the content of a message, or of one member's entry in an exchange.
type fields []field

func (f fields) get(name string) field {
	if i := slices.IndexFunc(f, func(f field) bool { return f.name == name }); i >= 0 {
		return f[i]
	}
	return field{}
}

func (f fields) text(name string) string { return string(f.get(name).text) }

// source is a reader from which fields can be decoded.
type source interface {
	io.Reader
	io.ByteReader
}

// readFields reads a map of at most maxFields flat values.
func readFields(r source) (fields, error) {
	first, err := r.ReadByte()
	if err != nil {
		return nil, err
	}
	if first&0xf0 != 0x80 || first&0x0f > maxFields {
		return nil, fmt.Errorf("%w: no map of at most %d fields", errMessage, maxFields)
	}

	all := make(fields, 0, first&0x0f)
	for range first & 0x0f {
		name, err := readValue(r)
		if err != nil {
			return nil, err
		}
		value, err := readValue(r)
		if err != nil {
			return nil, err
		}

		value.name = string(name.text)
		if name.kind != isText || slices.ContainsFunc(all, func(f field) bool { return f.name == value.name }) {
			return nil, fmt.Errorf("%w: a field without a name of its own", errMessage)
		}
		all = append(all, value)
	}
	return all, nil
}

// readValue reads a flat value, without its name.
func readValue(r source) (field, error) {
	first, err := r.ReadByte()
	if err != nil {
		return field{}, err
	}

	switch {
	case first < 0x80:
		return field{kind: isNumber, number: uint64(first)}, nil
	case first&0xe0 == 0xa0:
		return readText(r, uint64(first&0x1f))
	}

	switch first {
	case 0xc0:
		return field{}, nil
	case 0xc2, 0xc3:
		return field{kind: isBool, number: uint64(first & 1)}, nil
	case 0xcc, 0xcd, 0xce, 0xcf: // unsigned
		n, err := readNumber(r, 1<<(first-0xcc))
		return field{kind: isNumber, number: n}, err
	case 0xd0, 0xd1, 0xd2, 0xd3: // signed
		size := 1 << (first - 0xd0)
		n, err := readNumber(r, size)
		if err == nil && n>>(8*size-1) != 0 {
			err = fmt.Errorf("%w: a negative number", errMessage)
		}
		return field{kind: isNumber, number: n}, err
	case 0xc4, 0xc5, 0xc6, 0xd9, 0xda, 0xdb: // bytes and strings
		size := map[byte]int{0xc4: 1, 0xc5: 2, 0xc6: 4, 0xd9: 1, 0xda: 2, 0xdb: 4}[first]
		n, err := readNumber(r, size)
		if err != nil {
			return field{}, err
		}
		return readText(r, n)
	}
	return field{}, fmt.Errorf("%w: a value of type %#x", errMessage, first)
}

func readNumber(r source, size int) (uint64, error) {
	var b [8]byte
	_, err := io.ReadFull(r, b[8-size:])
	return binary.BigEndian.Uint64(b[:]), err
}

func readText(r source, size uint64) (field, error) {
	if size > maxValue {
		return field{}, fmt.Errorf("%w: a value of %d bytes", errMessage, size)
	}
	b := make([]byte, size)
	_, err := io.ReadFull(r, b)
	return field{kind: isText, text: b}, err
}

// append appends the fields to b, encoded as memberlist encodes them. The fields must be sorted by name. The
// bytes are then identical to memberlist's, which matters because duplicate rumours are recognised by their
// bytes.
func (f fields) append(b []byte) []byte {
	b = append(b, 0x80|byte(len(f)))
	for _, one := range f {
		b = appendText(b, []byte(one.name))
		switch one.kind {
		case isNil:
			b = append(b, 0xc0)
		case isBool:
			b = append(b, 0xc2|byte(one.number))
		case isText:
			b = appendText(b, one.text)
		case isNumber:
			b = appendNumber(b, one.number)
		}
	}
	return b
}

func appendText(b, t []byte) []byte {
	if len(t) < 32 {
		b = append(b, 0xa0|byte(len(t)))
	} else {
		b = binary.BigEndian.AppendUint16(append(b, 0xda), uint16(len(t)))
	}
	return append(b, t...)
}

func appendNumber(b []byte, n uint64) []byte {
	switch {
	case n < 1<<7:
		return append(b, byte(n))
	case n < 1<<8:
		return append(b, 0xcc, byte(n))
	case n < 1<<16:
		return binary.BigEndian.AppendUint16(append(b, 0xcd), uint16(n))
	case n < 1<<32:
		return binary.BigEndian.AppendUint32(append(b, 0xce), uint32(n))
	}
	return binary.BigEndian.AppendUint64(append(b, 0xcf), n)
}
