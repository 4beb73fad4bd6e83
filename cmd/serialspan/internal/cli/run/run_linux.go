//go:build !portable

package run

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"os/signal"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/intercept"
)

// Exit codes as in a shell.
const (
	exitCannotRun = 126
	exitNotFound  = 127
	exitSignal    = 128 // plus the signal's number
)

// killedDrainTimeout limits the wait for a killed program's output to reach the device. At 9600 bit/s, sending
// all the data that a session buffers would take minutes.
const killedDrainTimeout = 2 * time.Second

// Run runs the program, and returns when it and all its descendants have ended. ctx only cancels the opening of
// the devices. If a signal killed the program, Run kills this process with the same signal.
func Run(ctx context.Context, agent *client.Client, c Command, note func(error)) error {
	path, err := find(c.Program[0])
	if err != nil {
		return err
	}

	witness := startWitness() // start it first, so that it inherits no PTY and no socket
	defer witness.stop()
	ports, err := intercept.Open(ctx, agent, c.Devices, note)
	if err != nil {
		return err
	}

	f := newFamily(witness)
	defer f.release()
	if err = ctx.Err(); err == nil { // do not start the program after a signal that it would never receive
		ports.Do(func() { err = f.start(path, c.arguments(ports.Paths), withPort(os.Environ(), ports.Paths[0])) })
	}
	if err == nil {
		f.wait()
	}

	closing, stop := signal.NotifyContext(context.WithoutCancel(ctx), unix.SIGINT, unix.SIGTERM)
	defer stop()
	if f.status.Signaled() {
		defer time.AfterFunc(killedDrainTimeout, stop).Stop()
	}
	ports.Close(closing)

	switch {
	case err != nil:
		return err
	case f.status.Signaled():
		_ = unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0) // the program's core dump is the one that matters
		raise(f.status.Signal())
		return &Exit{Code: exitSignal + int(f.status.Signal())} // reached as process 1, which survives its own signals
	case f.status.ExitStatus() != 0:
		return &Exit{Code: f.status.ExitStatus()}
	}
	return nil
}

// find returns the path of a program. It fails if the program's architecture differs from ours, because its
// system calls could then not be intercepted.
func find(name string) (string, error) {
	path, err := exec.LookPath(name)
	if e, ok := errors.AsType[*exec.Error](err); ok && !errors.Is(err, exec.ErrDot) {
		return "", startError(name, e.Err)
	}
	if programABI, ownABI := abiOf(path), abiOf("/proc/self/exe"); programABI != "" && ownABI != "" && programABI != ownABI {
		return "", startError(name, errors.New("it is built for a different architecture; use a matching serialspan build, or \"serialspan attach\""))
	}
	return path, nil
}

func startError(name string, err error) error {
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		err = e.Err
	}
	code := exitCannotRun
	if errors.Is(err, exec.ErrNotFound) || errors.Is(err, fs.ErrNotExist) {
		code = exitNotFound
	}
	return &Exit{Code: code, Err: fmt.Errorf("start %q: %w", name, err)}
}

// abiOf returns the class, byte order and machine type of an ELF file. It returns "" for any other file.
func abiOf(path string) string {
	f, err := os.Open(path)
	if err != nil {
		return ""
	}
	defer f.Close()
	var header [20]byte
	if _, err := io.ReadFull(f, header[:]); err != nil || string(header[:4]) != "\x7fELF" {
		return ""
	}
	return string(header[4:6]) + string(header[18:])
}

// forkExec starts a program with our standard files. The program is killed if this process is.
func forkExec(path string, arguments, environment []string) (int, error) {
	attributes := &syscall.ProcAttr{Env: environment, Files: []uintptr{0, 1, 2}, Sys: &syscall.SysProcAttr{Pdeathsig: unix.SIGKILL}}
	pid, err := syscall.ForkExec(path, arguments, attributes)
	if err == unix.ENOEXEC { // run a script without #! in the shell, as execvp(3) does
		pid, err = syscall.ForkExec("/bin/sh", append([]string{"sh", path}, arguments[1:]...), attributes)
	}
	if err != nil {
		return 0, startError(arguments[0], err)
	}
	return pid, nil
}
