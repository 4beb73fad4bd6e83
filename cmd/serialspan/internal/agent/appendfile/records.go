package appendfile

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
)

// MaxRecord is the size of the largest record, in bytes.
const MaxRecord = 128 << 10

const (
	// marker begins each record. Neither of its bytes occurs in UTF-8.
	marker = "\xf5\xfe"
	// Overhead is how many bytes the file needs for a record besides its content.
	Overhead = len(marker) + 4 + 4
	// maxFalseStarts is how many damaged records decode steps over. It bounds the time for a file
	// that is full of markers.
	maxFalseStarts = 256
)

func appendRecord(to, record []byte) []byte {
	to = append(to, marker...)
	to = binary.BigEndian.AppendUint32(to, uint32(len(record)))
	to = binary.BigEndian.AppendUint32(to, checksum(record))
	return append(to, record...)
}

// checksum is not 0 for an empty record, because a power cut can leave zeros behind a marker.
func checksum(record []byte) uint32 { return ^crc32.ChecksumIEEE(record) }

// decode calls each with the whole records of content, which they alias. skipped is the number of all
// other bytes. isDamaged says that some of them lie before a whole record, so that they are more than a
// write that was cut short.
func decode(content []byte, each func(record []byte)) (skipped int, isDamaged bool) {
	for falseStarts := 0; len(content) > 0; {
		if record, ok := firstRecord(content); ok {
			each(record)
			content, isDamaged = content[Overhead+len(record):], skipped > 0
			continue
		}
		next := bytes.Index(content[1:], []byte(marker))
		if falseStarts++; next < 0 || falseStarts > maxFalseStarts {
			return skipped + len(content), isDamaged
		}
		content, skipped = content[1+next:], skipped+1+next
	}
	return skipped, isDamaged
}

func firstRecord(content []byte) (record []byte, ok bool) {
	if len(content) < Overhead || string(content[:len(marker)]) != marker {
		return nil, false
	}
	size, sum := binary.BigEndian.Uint32(content[len(marker):]), binary.BigEndian.Uint32(content[len(marker)+4:])
	if size > MaxRecord || int(size) > len(content)-Overhead {
		return nil, false
	}
	record = content[Overhead : Overhead+int(size)]
	return record, checksum(record) == sum
}
