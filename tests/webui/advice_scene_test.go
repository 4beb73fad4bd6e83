package webui

import (
	"io"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

// The messages of a scene are Modbus RTU frames of unit 7, so that they suit every answer.
const (
	firstRead, firstResponse = "\x07\x03\x00\x10\x00\x01\x85\xa9", "\x07\x03\x02\x00\x10\x31\x88"
	lastRead, lastResponse   = "\x07\x03\x00\x20\x00\x01\x85\xa6", "\x07\x03\x02\x00\x20\x31\x9c"
	// The device sends oldReport twice in the outage. The first one is the response to slowRead, which the program has
	// given up by then, so only a radio's program can get both.
	slowRead, oldReport = "\x07\x03\x00\x30\x00\x01\x84\x63", "\x07\x03\x02\x00\x30\x30\x50"
	oldCommand          = "\x07\x06\x00\x40\x00\x01\x49\xb8"
)

// outcome is what an outage has done to a scene.
type outcome struct {
	isHungUp          bool
	commands, reports int // how many of those from the outage have arrived
}

// scene is a device on one host, and its program on another.
type scene struct {
	name          string
	answer        answer
	source        string // of the commands: "form" or "hint"
	isTCP         bool
	device        *lab.TTY
	server        *lab.Agent
	path, address string // of the attachment; one of them is empty

	port                lab.End // the program's
	atDevice, atProgram lab.Buffer
	isHungUp            atomic.Bool
}

// begin starts the device and the program, and returns once the device has slowRead.
func (s *scene) begin(t *testing.T) {
	t.Helper()
	inBackground(t, s.device, s.respond)
	s.open(t)
	s.poll(t, firstRead, firstResponse)
	wait.For(t, s.name+" has the slow read", func() error { return s.send(t, slowRead, &s.atDevice, slowRead) })
}

// respond acts as the device.
func (s *scene) respond() {
	responses := map[string]string{firstRead: firstResponse, lastRead: lastResponse}
	for b := make([]byte, 1); ; {
		if _, err := s.device.Read(b); err != nil {
			return
		}
		_, _ = s.atDevice.Write(b)
		for read, response := range responses {
			if strings.HasSuffix(s.atDevice.String(), read) {
				_, _ = io.WriteString(s.device, response) // poll notices a failure
			}
		}
	}
}

// open opens the program's port, and records what arrives until it is hung up.
func (s *scene) open(t *testing.T) {
	t.Helper()
	if s.isTCP {
		s.port = dialAttachment(t, s.server, s.address)
	} else {
		s.server.WaitAttachment(s.path, client.AttachmentReady)
		s.port = lab.OpenTTY(t, s.path)
	}

	port := s.port
	inBackground(t, port, func() {
		_, _ = io.Copy(&s.atProgram, port)
		s.isHungUp.Store(true)
	})
}

// inBackground runs read, which reads from end, until the test ends.
func inBackground(t *testing.T, end lab.End, read func()) {
	var reading sync.WaitGroup
	reading.Go(read)
	t.Cleanup(func() {
		_ = end.SetDeadline(time.Unix(1, 0))
		reading.Wait()
	})
}

// poll repeats a request until its response has arrived.
func (s *scene) poll(t *testing.T, request, response string) {
	t.Helper()
	wait.For(t, s.name+" responds", func() error { return s.send(t, request, &s.atProgram, response) })
}

// send writes a request, and waits for a text as long as a polling program would.
func (s *scene) send(t *testing.T, request string, at *lab.Buffer, text string) error {
	if _, err := io.WriteString(s.port, request); err != nil {
		return err
	}
	for range 100 {
		if strings.Contains(at.String(), text) {
			return nil
		}
		lab.Pass(t, 20*time.Millisecond)
	}
	return os.ErrDeadlineExceeded
}

func (s *scene) writeInOutage() {
	_, _ = io.WriteString(s.port, oldCommand) // fails once the port is hung up
	_, _ = io.WriteString(s.device, oldReport)
}

// finish waits until data flows again. Nothing older can arrive after that, because a session keeps the order.
func (s *scene) finish(t *testing.T) outcome {
	t.Helper()
	if s.isHungUp.Load() {
		s.open(t)
	}
	s.poll(t, lastRead, lastResponse)
	return outcome{s.isHungUp.Load(), strings.Count(s.atDevice.String(), oldCommand), strings.Count(s.atProgram.String(), oldReport)}
}
