package vm

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/tests/internal/usbip"
	"github.com/serialspan/serialspan/tests/internal/vm/wire"
)

// Run runs a program in the guest and returns its standard output. On failure, the error includes its standard
// error. The error wraps ErrOff if the machine powered off.
func (v *VM) Run(args ...string) (string, error) {
	return v.Spawn(args...).Wait()
}

// MustRun is like Run, but fails the test on error.
func (v *VM) MustRun(args ...string) string {
	v.tb.Helper()
	out, err := v.Run(args...)
	if err != nil {
		v.tb.Fatalf("on %s: %v", v.config.Name, err)
	}
	return out
}

// Process is a program that runs in the guest.
type Process struct {
	call *call
	args []string
}

// Spawn starts a program in the guest. Any error is returned by Wait.
func (v *VM) Spawn(args ...string) *Process {
	return &Process{call: v.control.start(wire.Start{Kind: wire.Run, Args: args}), args: args}
}

// Output returns the process's output so far. It still works after the machine has powered off.
func (p *Process) Output() (stdout, stderr string) {
	return p.call.output(wire.Stdout), p.call.output(wire.Stderr)
}

// Signal sends a signal to the process.
func (p *Process) Signal(s unix.Signal) error {
	_, err := p.call.control.start(wire.Start{Kind: wire.Signal, Target: p.call.id, Number: uint32(s)}).wait()
	return err
}

// Wait waits for the process to exit, and returns the same results as Run.
func (p *Process) Wait() (string, error) {
	code, err := p.call.wait()
	stdout, stderr := p.Output()
	if err == nil && code != 0 {
		err = fmt.Errorf("exit status %d", code)
	}
	if err != nil {
		err = fmt.Errorf("%s: %w: %s", strings.Join(p.args, " "), err, strings.TrimSpace(stderr))
	}
	return stdout, err
}

// Running reports whether the process is still running.
func (p *Process) Running() bool {
	p.call.mu.Lock()
	defer p.call.mu.Unlock()
	return !p.call.ended
}

// ReadFile reads a file in the guest.
func (v *VM) ReadFile(path string) ([]byte, error) {
	call := v.control.start(wire.Start{Kind: wire.Read, Path: path})
	if _, err := call.wait(); err != nil {
		return nil, fmt.Errorf("read from %s: %w", v.config.Name, err)
	}
	return []byte(call.output(wire.Stdout)), nil
}

// WriteFile writes a file in the guest, creating its parent directories.
func (v *VM) WriteFile(path string, data []byte, mode fs.FileMode) error {
	call := v.control.start(wire.Start{Kind: wire.Write, Path: path, Number: uint32(mode.Perm())})
	_, err := call.Write(data)
	if err == nil {
		err = call.closeWrite()
	}
	if _, waitErr := call.wait(); waitErr != nil {
		err = waitErr
	}
	if err != nil {
		return fmt.Errorf("write to %s: %w", v.config.Name, err)
	}
	return nil
}

// Forward returns the path of a local UNIX socket that forwards to socket in the guest. The guest's socket does
// not have to exist yet.
func (v *VM) Forward(socket string) string {
	v.tb.Helper()
	v.mu.Lock()
	defer v.mu.Unlock()

	path := v.path(fmt.Sprintf("forward%d", len(v.closes)))
	listener, err := net.Listen("unix", path)
	if err != nil {
		v.tb.Fatalf("forward %s: %v", socket, err)
	}

	open := &openConns{all: map[net.Conn]bool{}}
	v.closes = append(v.closes, func() {
		_ = listener.Close()
		open.close()
	})

	v.joined.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			if !open.add(conn) {
				return
			}
			v.joined.Go(func() {
				defer open.remove(conn)
				splice(conn, v.control.start(wire.Start{Kind: wire.Dial, Args: []string{"unix", socket}}))
			})
		}
	})
	return path
}

// splice copies data in both directions until either side closes.
func splice(here net.Conn, there *call) {
	var back sync.WaitGroup
	back.Go(func() {
		_, _ = io.Copy(here, there)
		_ = here.Close()
	})
	_, _ = io.Copy(there, here)
	_ = there.Close()
	back.Wait()
}

// openConns tracks open connections, so that they can all be closed.
type openConns struct {
	mu     sync.Mutex
	all    map[net.Conn]bool
	closed bool
}

func (o *openConns) add(c net.Conn) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.closed {
		_ = c.Close()
		return false
	}
	o.all[c] = true
	return true
}

func (o *openConns) remove(c net.Conn) {
	o.mu.Lock()
	defer o.mu.Unlock()
	_ = c.Close()
	delete(o.all, c)
}

func (o *openConns) close() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.closed = true
	for c := range o.all {
		_ = c.Close()
	}
}

// PlugUSB plugs an emulated device into the guest. unplug removes it, and waits for Device.Serve to return.
// Powering the machine off also unplugs it.
func (v *VM) PlugUSB(device *usbip.Device) (unplug func()) {
	v.tb.Helper()
	stream := v.control.start(wire.Start{Kind: wire.USB, Number: usbip.Speed})
	done := make(chan struct{})
	v.joined.Go(func() {
		defer close(done)
		err := device.Serve(stream)
		_ = stream.Close()
		if err != nil && !errors.Is(err, net.ErrClosed) {
			v.tb.Errorf("USB device on %s: %v", v.config.Name, err)
		}
	})
	return func() {
		_ = stream.Close()
		<-done
	}
}

// Shutdown syncs the guest's file systems, powers it off, and waits for QEMU to exit.
func (v *VM) Shutdown() {
	v.tb.Helper()
	if _, err := v.control.start(wire.Start{Kind: wire.PowerOff}).wait(); !errors.Is(err, ErrOff) {
		v.tb.Errorf("shut down %s: got %v, want ErrOff", v.config.Name, err)
	}
	v.Kill()
}
