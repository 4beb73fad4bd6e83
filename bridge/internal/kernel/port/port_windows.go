package port

import (
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/windows"

	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/mesh/spelling"
)

// driverBuffer is the size requested for the driver's buffers, in bytes. It holds 0.7 s of input at
// 921600 baud.
const driverBuffer = 64 << 10

// Port is an open COM port. Only one goroutine at a time may Read; the other methods are safe for
// concurrent use. A background goroutine performs the writes, from Open until Close.
//
// go.bug.st/serial cannot be used here. Windows allows only one open of a port, and the library hides
// its handle and switches flow control off.
type Port struct {
	path      string
	closeWait time.Duration
	log       *slog.Logger
	closing   chan struct{}
	closeOnce sync.Once
	modemRead atomic.Bool // Modem was called since WatchModem has last read the lines

	in  receiver
	out sender

	handleMu sync.RWMutex   // held for reading while the handle is in use
	handle   windows.Handle // 0 after Close

	setMu   sync.Mutex // held during each change of settings or outputs
	line    line.Settings
	outputs line.ModemLines // the current DTR and RTS, which Windows does not report
}

// Open opens a COM port with the wanted settings. Input that arrived before is purged. Errors: *BusyError,
// ErrNotTTY, ErrGone, line.ErrSettings, fs.ErrNotExist.
func Open(c Config) (*Port, error) {
	p, err := open(c)
	return p, openError(c.Path, err)
}

// permissionHint has nothing to add: Windows denies access to a port only while another program has it.
func permissionHint(string, error) string { return "" }

func open(c Config) (*Port, error) {
	c, err := c.complete()
	if err != nil {
		return nil, err
	}
	name, ok := spelling.COMPort(c.Path)
	if !ok {
		return nil, ErrNotTTY
	}

	h, err := windows.CreateFile(windows.StringToUTF16Ptr(`\\.\`+name), windows.GENERIC_READ|windows.GENERIC_WRITE,
		0, nil, windows.OPEN_EXISTING, windows.FILE_FLAG_OVERLAPPED, 0)
	if err == windows.ERROR_ACCESS_DENIED || err == windows.ERROR_SHARING_VIOLATION {
		return nil, &BusyError{Path: c.Path}
	} else if err != nil {
		return nil, err
	}

	mask, on := outputsToSet(c.DTR, c.RTS)
	p := &Port{path: c.Path, closeWait: c.CloseWait, log: c.Logger, closing: make(chan struct{}), handle: h, outputs: line.ModemOutputs&^mask | on}
	p.out.changed = make(chan struct{})
	if err := p.prepare(c.Line); err != nil {
		_ = p.Close()
		return nil, err
	}

	p.out.running.Go(p.send)
	return p, nil
}

func (p *Port) prepare(settings line.Settings) error {
	if err := errors.Join(p.in.call.prepare(), p.out.call.prepare()); err != nil {
		return err
	}
	_ = windows.SetupComm(p.handle, driverBuffer, driverBuffer) // only a recommendation to the driver
	// Clear the timeouts, because drivers interpret them differently. The previous program's timeouts
	// would stay in force otherwise.
	if err := windows.SetCommTimeouts(p.handle, new(windows.CommTimeouts)); err != nil {
		return fmt.Errorf("%w (%v)", ErrNotTTY, err)
	}
	if err := p.SetLine(settings); err != nil {
		return err
	}
	_ = p.SetModem(line.ModemOutputs, p.outputs) // some drivers ignore the outputs in a DCB, and some have none
	return p.PurgeInput()
}

// control runs f with the handle, which can't be closed meanwhile.
func (p *Port) control(f func(h windows.Handle) error) error {
	p.handleMu.RLock()
	defer p.handleMu.RUnlock()
	if p.handle == 0 {
		return ErrClosed
	}
	return f(p.handle)
}

// status returns the sizes of the driver's queues. It fails if the device is gone, or if the handle
// became invalid while the host was suspended. Drivers report these cases with many different errors.
func (p *Port) status() (status windows.ComStat, err error) {
	err = p.control(func(h windows.Handle) error { return windows.ClearCommError(h, new(uint32), &status) })
	if err != nil {
		return status, fmt.Errorf("%w (%v)", ErrGone, err)
	}
	return status, nil
}

// failed adds the verb and the path to an error, and maps it to an error that callers can test for.
func (p *Port) failed(verb string, err error) error {
	if err == nil {
		return nil
	}
	select {
	case <-p.closing:
		return ErrClosed
	default:
	}
	if _, gone := p.status(); gone != nil {
		err = gone
	}
	return fmt.Errorf("%s port %q: %w", verb, p.path, err)
}

// Close closes the port. Blocked calls of Read, Write and Drain return ErrClosed. Bytes that the driver has
// not sent after Config.CloseWait are dropped. Most drivers switch DTR and RTS off. Later calls do nothing.
func (p *Port) Close() (err error) {
	p.closeOnce.Do(func() {
		close(p.closing)
		p.in.stop(p)
		p.out.stop(p)
		p.handleMu.Lock()
		defer p.handleMu.Unlock()
		if err = windows.CloseHandle(p.handle); err != nil {
			err = fmt.Errorf("close port %q: %w", p.path, err)
		}
		p.handle = 0
	})
	return err
}

// call holds the state of one overlapped read or write at a time. Windows writes to this memory after
// the system call has returned. So it is part of the Port, and Close waits until the operation has
// ended.
type call struct {
	event      windows.Handle // set when the call ends
	overlapped windows.Overlapped
	buffer     [4096]byte
	isRunning  bool // begin has started an operation, and end has not yet returned its result
}

func (c *call) prepare() (err error) {
	c.event, err = windows.CreateEvent(nil, 1, 0, nil)
	return err
}

func (c *call) close() { _ = windows.CloseHandle(c.event) }

// begin starts ReadFile or WriteFile for the first bytes of the buffer.
func (c *call) begin(h windows.Handle, transfer func(windows.Handle, []byte, *uint32, *windows.Overlapped) error, size int) error {
	c.overlapped = windows.Overlapped{HEvent: c.event}
	if err := transfer(h, c.buffer[:size], nil, &c.overlapped); err != nil && err != windows.ERROR_IO_PENDING {
		return err
	}
	c.isRunning = true
	return nil
}

// await waits up to the given time, and reports whether the call has ended. It needs no lock.
func (c *call) await(within time.Duration) bool {
	state, _ := windows.WaitForSingleObject(c.event, uint32(within.Milliseconds()))
	return state != uint32(windows.WAIT_TIMEOUT)
}

// end waits for the call, and returns how many bytes it has transferred. Cancellation is not an error,
// because a purge cancels the call, and some drivers do so before the host is suspended.
func (c *call) end(h windows.Handle) (int, error) {
	var n uint32
	err := windows.GetOverlappedResult(h, &c.overlapped, &n, true)
	c.isRunning = false
	if err == windows.ERROR_OPERATION_ABORTED {
		err = nil
	}
	return int(n), err
}

// cancel asks the driver to end the call.
func (c *call) cancel(h windows.Handle) {
	if c.isRunning {
		_ = windows.CancelIoEx(h, &c.overlapped) // fails if the call has already ended
	}
}
