package attach_test

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/attach"
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/protocol/modbus"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/tests/wait"
)

// modbusPTY returns the path of a PTY with default settings.
func (b *fixture) modbusPTY() string {
	b.t.Helper()
	s, err := b.attacher.Attach(client.AttachmentSpec{Device: "lab", PTY: client.File{Link: filepath.Join(b.t.TempDir(), "tty")}}, attach.Requester{})
	if err != nil {
		b.t.Fatal(err)
	}
	return s.Where
}

func (b *fixture) hasProblem(code problem.Code) {
	b.t.Helper()
	wait.Until(b.t, "problem "+string(code), func() bool {
		return slices.ContainsFunc(b.attacher.Diagnose(), func(p problem.Problem) bool { return p.Code == code })
	})
}

func unreadBytes(tty *os.File) (n uint32) {
	if raw, err := tty.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { n, _ = unix.IoctlGetUint32(int(fd), unix.TIOCINQ) })
	}
	return n
}

// A program that never flushes its input times out on a slow response. After its next request, it must read the
// new response and not the late one.
func TestModbusSlowAnswerOnAPTY(t *testing.T) {
	b := newModbusFixture(t, 20*time.Second)
	app := openTTY(t, b.modbusPTY())
	b.passes(app, readOf(1), b.stick, readOf(1))
	<-time.After(time.Second) // longer than the response time allowed on other attachment kinds
	b.passes(b.stick, valueOf(1), nil, nil)
	wait.Until(b.t, "the answer begins", func() bool { return unreadBytes(app) > 0 })
	if n := unreadBytes(app); n != 1 {
		t.Fatalf("%d bytes of the slow response are readable before the first read, want 1", n)
	}
	b.passes(app, readOf(2), b.stick, readOf(2))
	b.passes(b.stick, valueOf(2), app, valueOf(2))
	b.hasProblem(problem.ModbusAnswerLate)
	wait.Until(b.t, "both requests are counted", func() bool { counts := b.status().Modbus; return counts.Late == 1 && counts.Answered == 1 })
}

func TestModbusTwoProgramsOnAPTY(t *testing.T) {
	b := newModbusFixture(t, 10*time.Millisecond)
	path := b.modbusPTY()
	programs := []*os.File{openTTY(t, path), openTTY(t, path)}
	for i := range 6 {
		request := modbus.Seal([]byte{byte(1 + i), 3, 0, 0, 0, 1})
		b.passes(programs[i%2], request, nil, nil)
		wait.Until(b.t, "the request ends", func() bool { c := b.status().Modbus; return c.Unanswered+c.Unsent == uint64(1+i) }) // keeps the requests from overlapping
	}
	b.hasProblem(problem.ModbusTwoPrograms)
}

func TestModbusMixedUp(t *testing.T) {
	t.Run("RTU that looks like Modbus TCP", func(t *testing.T) {
		b := newModbusFixture(t, 9*time.Second)
		address := b.attachWithLongTimeout(client.AttachmentSpec{Modbus: anyPort})
		conn := b.dial(address)
		b.passes(conn, modbus.Seal([]byte{1, 3, 0, 0, 0, 2}), nil, nil)
		b.isClosed("a client that speaks RTU", conn)
		b.hasProblem(problem.ModbusMixedUp)
		conn = b.dial(address)
		b.passes(conn, modbus.TCP(1, readOf(1)), b.stick, readOf(1)) // the rejected request must not arrive first
		b.passes(b.stick, valueOf(1), conn, modbus.TCP(1, valueOf(1)))
	})
	t.Run("Modbus TCP at a port for RTU", func(t *testing.T) {
		b := newModbusFixture(t, 9*time.Second)
		conn := b.dial(b.attachWithLongTimeout(client.AttachmentSpec{TCP: anyPort}))
		b.passes(conn, modbus.TCP(1, readOf(1)), nil, nil)
		b.hasProblem(problem.ModbusMixedUp)
	})
}
