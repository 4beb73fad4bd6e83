package state

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"iter"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/mesh/system"
)

// batchDelay is how long a write waits for more changes, because one cause often leads to several.
const batchDelay = 100 * time.Millisecond

// AppendConfig configures an AppendFile. All fields are required. New and All are never called
// concurrently, and never from Changed. AppendFile skips a record that is larger than MaxRecord.
type AppendConfig struct {
	// Path is the path of the file, which is created with mode 0600. Its directory must exist.
	Path string
	// MaxSize is the size limit of the file, in bytes.
	MaxSize int64
	// New returns the records that neither New nor All has returned yet, the oldest first.
	New func() iter.Seq[[]byte]
	// All returns the records for a new file. It is called when the file is full, after a failed write,
	// and after Rewrite. The records should fill at most about half of MaxSize. Records beyond MaxSize are
	// omitted.
	All func() iter.Seq[[]byte]
}

// AppendFile stores records in a file of limited size, and limits flash wear. It allows a burst of 20
// writes, and after that one write a minute. It writes nothing while nothing changes. A write appends all
// new records, and waits until they are on the disk. A full file is replaced by a shorter one.
//
// The caller keeps the records in memory. An AppendFile requests them when it is about to write, and keeps
// no copy.
//
// The file is a sequence of records:
//
//	f5 fe | size, 4 bytes | inverted CRC-32 of the content, 4 bytes | content      (big-endian)
//
// A power cut can leave a partial record at the end, and worn flash can damage any record. The reader
// skips such records, and continues at the next complete one.
//
// Writes run on a timer's goroutine, and Close and Remove wait for them. An AppendFile is safe for concurrent use.
type AppendFile struct {
	config     AppendConfig
	isOutdated atomic.Bool // Rewrite was called since the last write

	writing     mesh.WriteLock // held during a write; guards the next two fields; acquired before mu
	size        int64
	mustReplace bool // the next write must replace the file, because it does not end with a complete record

	mu           sync.Mutex
	timer        *time.Timer // schedules the next write; nil if nothing has changed
	bucketFullAt time.Time   // when a full burst of writeBurst writes is allowed again
	closed       bool
	err          error // error of the last write
}

// ErrDamaged says that records are missing before the end of the file, or that none can be read.
var ErrDamaged = errors.New("some of its records are damaged")

// OpenAppendFile calls each for every stored record, oldest first. The callback may retain the records.
// OpenAppendFile reads at most the last MaxSize bytes, and writes nothing. An error explains why records
// are missing, but the AppendFile is still usable. A missing file or an interrupted write is not an error.
func OpenAppendFile(config AppendConfig, each func(record []byte)) (*AppendFile, error) {
	f := &AppendFile{config: config, bucketFullAt: time.Now()}
	content, size, err := readEnd(config.Path, config.MaxSize)
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	skipped, isDamaged := decode(content, each)
	f.size = size
	f.mustReplace = size == 0 || err != nil || skipped > 0
	// The first record is always written as part of a complete new file, so a power cut cannot have truncated it.
	isDamaged = isDamaged || (skipped > 0 && skipped == len(content))
	if err == nil && isDamaged && size <= config.MaxSize {
		err = fmt.Errorf("read %s: %w", config.Path, ErrDamaged)
	}
	return f, err
}

// openRegular opens a regular file. It rejects symbolic links, and FIFOs, which would block.
func openRegular(path string, flag int) (*os.File, int64, error) {
	file, err := os.OpenFile(path, flag|system.NoFollow|syscall.O_NONBLOCK, 0o600)
	if err != nil {
		return nil, 0, err
	}
	info, err := file.Stat()
	if err == nil && !info.Mode().IsRegular() {
		err = fmt.Errorf("open %s: not a regular file", path)
	}
	if err != nil {
		file.Close()
		return nil, 0, err
	}
	return file, info.Size(), nil
}

func readEnd(path string, limit int64) (content []byte, size int64, err error) {
	file, size, err := openRegular(path, os.O_RDONLY)
	if err != nil {
		return nil, 0, err
	}
	defer file.Close()
	content = make([]byte, min(size, limit))
	n, err := file.ReadAt(content, size-int64(len(content)))
	if err == io.EOF {
		err = nil
	}
	return content[:n], size, err
}

// Changed signals that AppendConfig.New has new records. It never waits for the disk, and the caller may
// hold any lock.
func (f *AppendFile) Changed() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.scheduleLocked(batchDelay)
}

// Rewrite signals that stored records have changed, so the next write replaces the file. Otherwise it is
// like Changed.
func (f *AppendFile) Rewrite() {
	f.isOutdated.Store(true)
	f.Changed()
}

func (f *AppendFile) scheduleLocked(minDelay time.Duration) {
	if f.timer == nil && !f.closed {
		f.timer = time.AfterFunc(max(minDelay, time.Until(f.bucketFullAt)-(writeBurst-1)*writeGap), f.Flush)
	}
}

// Flush writes pending changes now, regardless of the rate limit.
func (f *AppendFile) Flush() {
	f.writing.Lock()
	defer f.writing.Unlock()
	if !f.beginWrite() {
		return
	}
	err := f.write()
	f.mu.Lock()
	defer f.mu.Unlock()
	f.err = err
	if err != nil {
		f.bucketFullAt = f.bucketFullAt.Add(-writeGap) // a failed write causes no wear, so it does not count
		f.scheduleLocked(writeGap)
	}
}

// beginWrite reports whether something has changed. If so, it stops the timer and counts a write.
func (f *AppendFile) beginWrite() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.timer == nil {
		return false
	}
	f.timer.Stop()
	f.timer = nil
	if now := time.Now(); f.bucketFullAt.Before(now) {
		f.bucketFullAt = now
	}
	f.bucketFullAt = f.bucketFullAt.Add(writeGap)
	return true
}

// write appends the new records, or replaces the file if that is not possible. The caller holds writing.
func (f *AppendFile) write() (err error) {
	if f.isOutdated.Swap(false) || f.mustReplace || f.append() != nil {
		err = f.replace()
	}
	f.mustReplace = err != nil || f.size == 0
	return err
}

var errFull = errors.New("the file is full")

func (f *AppendFile) append() error {
	file, size, err := openRegular(f.config.Path, os.O_WRONLY|os.O_APPEND)
	if err != nil {
		return err
	}
	defer file.Close()
	if size != f.size {
		return errors.New("another program has changed the file")
	}
	return f.writeRecords(file, f.config.New())
}

func (f *AppendFile) replace() error {
	next := f.nextPath()
	_ = os.Remove(next) // a power cut may have left it behind
	file, _, err := openRegular(next, os.O_WRONLY|os.O_CREATE|os.O_EXCL)
	if err != nil {
		return err
	}

	f.size = 0
	err = f.writeRecords(file, f.config.All())
	if err == errFull {
		err = file.Sync()
	}
	err = cmp.Or(err, file.Close())

	if err == nil {
		err = system.Rename(next, f.config.Path)
	}
	if err != nil {
		_ = os.Remove(next)
		return err
	}

	return system.SyncDir(filepath.Dir(next))
}

// nextPath returns the temporary path at which a replacement file is written.
func (f *AppendFile) nextPath() string { return f.config.Path + ".new" }

// writeRecords writes records to file and syncs it. If a record does not fit, it stops before that record
// and returns errFull without syncing.
func (f *AppendFile) writeRecords(file *os.File, records iter.Seq[[]byte]) error {
	out := bufio.NewWriterSize(file, 32<<10)
	for record := range records {
		size := int64(Overhead + len(record))
		switch {
		case len(record) > MaxRecord:
		case f.size+size > f.config.MaxSize:
			return cmp.Or(out.Flush(), errFull)
		default:
			f.size += size
			_, _ = out.Write(appendRecord(out.AvailableBuffer(), record)) // Flush reports any error
		}
	}
	if err := out.Flush(); err != nil {
		return err
	}
	return file.Sync()
}

// Err returns the error of the last write, or nil if it succeeded. AppendFile retries a failed write every minute.
func (f *AppendFile) Err() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.err
}

// Stuck returns a problem while a write is stuck.
func (f *AppendFile) Stuck() []problem.Problem { return f.writing.Diagnose() }

// Retry repeats a failed write immediately, if the rate limit allows it.
func (f *AppendFile) Retry() {
	f.mu.Lock()
	isDue := f.err != nil && time.Until(f.bucketFullAt) <= (writeBurst-1)*writeGap
	f.mu.Unlock()
	if isDue {
		f.Flush()
	}
}

// Close writes pending changes, regardless of the rate limit. Later changes are not written.
func (f *AppendFile) Close() {
	f.stop()
	f.Flush()
}

// Remove deletes the file. Later changes are not written.
func (f *AppendFile) Remove() error {
	f.stop()
	f.writing.Lock()
	defer f.writing.Unlock()
	f.beginWrite() // discards the pending changes
	_ = os.Remove(f.nextPath())
	if err := os.Remove(f.config.Path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

func (f *AppendFile) stop() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.closed = true
}

// MaxRecord is the size of the largest record, in bytes.
const MaxRecord = 128 << 10

const (
	// marker begins each record. Neither of its bytes occurs in UTF-8.
	marker = "\xf5\xfe"
	// Overhead is how many bytes the file needs for a record besides its content.
	Overhead = len(marker) + 4 + 4
	// maxFalseStarts is how many damaged records decode skips before it gives up. It limits the time spent
	// on a file that is full of markers.
	maxFalseStarts = 256
)

func appendRecord(to, record []byte) []byte {
	to = append(to, marker...)
	to = binary.BigEndian.AppendUint32(to, uint32(len(record)))
	to = binary.BigEndian.AppendUint32(to, checksum(record))
	return append(to, record...)
}

// checksum returns the inverted CRC-32 of a record. The inversion keeps the zeros that a power cut can
// leave after a marker from passing as a valid empty record.
func checksum(record []byte) uint32 { return ^crc32.ChecksumIEEE(record) }

// decode calls each for every complete record in content. The records alias content. skipped is the number
// of all other bytes. isDamaged is set if some of those bytes precede a complete record, because an
// interrupted write cannot explain that.
func decode(content []byte, each func(record []byte)) (skipped int, isDamaged bool) {
	for falseStarts := 0; len(content) > 0; {
		if record, ok := firstRecord(content); ok {
			each(record)
			content = content[Overhead+len(record):]
			isDamaged = skipped > 0
			continue
		}
		next := bytes.Index(content[1:], []byte(marker))
		falseStarts++
		if next < 0 || falseStarts > maxFalseStarts {
			return skipped + len(content), isDamaged
		}
		content = content[1+next:]
		skipped += 1 + next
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
