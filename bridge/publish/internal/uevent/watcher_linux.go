package uevent

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"

	"golang.org/x/sys/unix"
)

// kernelGroup is the multicast group of the kernel's own messages.
const kernelGroup = 1

// receiveBuffer is the size of the socket's buffer, in bytes. The events of a whole docking
// station fit. If it overflows, the kernel says so, and that counts as a change too.
const receiveBuffer = 256 << 10

// maxMessage is more than the kernel's UEVENT_BUFFER_SIZE of 2048 bytes and the header.
const maxMessage = 4096

// Watch calls changed when serial ports may have come or gone. It also calls it when it has begun to listen,
// since changes before that were missed, and when the kernel says that events were lost. changed must not block.
//
// It listens until ctx is done, and returns nil then. It fails if the kernel gives no socket or the socket breaks.
func Watch(ctx context.Context, log *slog.Logger, changed func()) error {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.NETLINK_KOBJECT_UEVENT)
	if err != nil {
		return fmt.Errorf("listen to uevents: %w", err)
	}
	// On failure the buffer is smaller: then events are lost more often.
	_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUF, receiveBuffer)
	if err := unix.Bind(fd, &unix.SockaddrNetlink{Family: unix.AF_NETLINK, Groups: kernelGroup}); err != nil {
		_ = unix.Close(fd)
		return fmt.Errorf("listen to uevents: %w", err)
	}
	return listen(ctx, os.NewFile(uintptr(fd), "uevent"), log, changed)
}

// listen reads messages from socket, which is non-blocking, and closes it.
func listen(ctx context.Context, socket *os.File, log *slog.Logger, changed func()) error {
	defer func() { _ = socket.Close() }()
	defer context.AfterFunc(ctx, func() { _ = socket.Close() })()
	raw, err := socket.SyscallConn()
	if err != nil {
		return fmt.Errorf("listen to uevents: %w", err)
	}

	changed()
	buf := make([]byte, maxMessage)
	for {
		var n int
		var from unix.Sockaddr
		var failure error
		err := raw.Read(func(fd uintptr) bool {
			for {
				n, from, failure = unix.Recvfrom(int(fd), buf, 0)
				if !errors.Is(failure, unix.EINTR) {
					return !errors.Is(failure, unix.EAGAIN)
				}
			}
		})
		switch {
		case ctx.Err() != nil:
			return nil
		case err != nil:
			return fmt.Errorf("listen to uevents: %w", err)
		case errors.Is(failure, unix.ENOBUFS):
			log.Debug("uevents were lost, ports are listed again")
			changed()
		case failure != nil:
			return fmt.Errorf("listen to uevents: %w", failure)
		default:
			heard(buf[:n], from, log, changed)
		}
	}
}

func heard(message []byte, from unix.Sockaddr, log *slog.Logger, changed func()) {
	if sender, ok := from.(*unix.SockaddrNetlink); ok && sender.Pid != 0 {
		return // sent by a program; the kernel has ID 0
	}
	e, err := Parse(message)
	if err != nil {
		log.Debug("uevent not understood", "err", err)
		return
	}
	if e.IsTTY() {
		log.Debug("uevent", "action", e.Action, "path", e.Path)
		changed()
	}
}
