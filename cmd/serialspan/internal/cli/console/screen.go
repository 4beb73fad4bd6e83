package console

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/output"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/terminal"
)

// The layouts of timestamps. A log may cover many days, and a screen has few columns.
const (
	screenLayout = "[15:04:05.000] "
	logLayout    = "[2006-01-02 15:04:05.000] "
)

// stamper puts the time before each line. Its zero value adds nothing.
type stamper struct {
	layout string
	inLine bool // the last byte was not a line ending
}

// stamp returns p with timestamps. It inserts a timestamp before the first byte of each line. It also inserts
// one after a carriage return, because the following text overwrites the previous timestamp.
func (s *stamper) stamp(p []byte) []byte {
	if s.layout == "" {
		return p
	}
	now := time.Now().Format(s.layout)
	stamped := make([]byte, 0, len(p)+len(now))
	for _, b := range p {
		isEnd := b == '\r' || b == '\n'
		if !s.inLine && !isEnd {
			stamped = append(stamped, now...)
		}
		stamped = append(stamped, b)
		s.inLine = !isEnd
	}
	return stamped
}

// logFile appends what the device sends to a file. A nil logFile writes nothing. It is safe for
// concurrent use.
type logFile struct {
	mu      sync.Mutex
	file    *os.File
	stamper stamper
	err     error // the write error that ended the log
}

// openLog opens or creates the log file. A new file is readable only by its owner, because a device may echo
// passwords.
func openLog(path string, stamps stamper) (*logFile, error) {
	// Without O_NONBLOCK, opening a named pipe that has no reader would block.
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND|syscall.O_NONBLOCK, 0o600)
	if err != nil {
		return nil, fmt.Errorf("open log %q: %w; pass a writable file to --log", path, withoutPath(err))
	}
	return &logFile{file: file, stamper: stamps}, nil
}

func withoutPath(err error) error {
	if failed, ok := errors.AsType[*fs.PathError](err); ok {
		return failed.Err
	}
	return err
}

// write appends bytes from the device. Only the first failed write returns an error. Later writes do nothing.
func (l *logFile) write(p []byte) error {
	if l == nil {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.writeLocked(p)
}

func (l *logFile) writeLocked(p []byte) error {
	if l.err != nil {
		return nil
	}
	if _, err := l.file.Write(l.stamper.stamp(p)); err != nil {
		l.err = fmt.Errorf("write log %q: %w, so the log is incomplete; free up disk space, or use a different file", l.file.Name(), withoutPath(err))
	}
	return l.err
}

// note appends one of the console's own messages, if the log has timestamps. A log without timestamps contains
// only the device's bytes. Errors are returned as in write.
func (l *logFile) note(text string) error {
	if l == nil {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.stamper.layout == "" {
		return nil
	}
	text = notePrefix + text + "\r\n"
	if l.stamper.inLine {
		text = "\r\n" + text
	}
	return l.writeLocked([]byte(text))
}

// close closes the file. It returns an error if the log is incomplete.
func (l *logFile) close() error {
	err := l.file.Close() // close before locking, because that ends a blocked write to a full pipe
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.err == nil && err != nil {
		return fmt.Errorf("write log %q: %w", l.file.Name(), withoutPath(err))
	}
	return l.err
}

// notePrefix begins each of the console's own lines, to set it apart from the device's bytes.
const notePrefix = "*** "

// messageWriter writes the console's own messages. Several goroutines may write whole lines concurrently.
type messageWriter struct {
	mu       sync.Mutex
	to       io.Writer
	terminal io.Reader // lines are wrapped to its width; if nil, they are not wrapped
}

func (s *messageWriter) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.to.Write(p)
}

// lines wraps a text to the terminal's width. Each line begins with prefix, and ends with CR LF for raw mode.
func (s *messageWriter) lines(prefix, text string) string {
	columns, _ := terminal.Size(s.terminal)
	return prefix + strings.Join(output.Wrap(text, columns-len(prefix)), "\r\n"+prefix) + "\r\n"
}

// show displays a message between the device's bytes, on a terminal in raw mode.
func (s *messageWriter) show(text string) { io.WriteString(s, "\r\n"+s.lines(notePrefix, text)) }
