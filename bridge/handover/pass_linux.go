package handover

import (
	"context"
	"fmt"
	"net"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/mesh/rawio"
)

const (
	socketName = "." // reserved name of the last packet, which carries the listening socket
	maxName    = 255
	maxFiles   = 16 // maximum number of files under one name
)

// send sends all files to a successor. If it succeeds, the successor uses them from now on.
func (s *Store) send(to *net.UnixConn) error {
	defer func() { _ = to.Close() }()
	s.mu.Lock()
	defer s.mu.Unlock()
	for name := range s.files {
		s.available[name] = true // if the handover fails, this process's attachments need the files again
	}

	_ = to.SetDeadline(time.Now().Add(sendTimeout))
	for name, fds := range s.files {
		if _, _, err := to.WriteMsgUnix([]byte(name), unix.UnixRights(fds...), nil); err != nil {
			return err
		}
	}

	socket, err := rawio.Duplicate(s.socket)
	if err != nil {
		return err
	}
	defer func() { _ = unix.Close(socket) }()
	if _, _, err := to.WriteMsgUnix([]byte(socketName), unix.UnixRights(socket), nil); err != nil {
		return err
	}

	if err := expect(to, "taken"); err != nil {
		return err
	}
	_, err = to.Write([]byte("yours"))
	return err
}

// receive reads the files that a predecessor sends. After an error, the caller may use the received
// files only if the predecessor has exited.
func (s *Store) receive(ctx context.Context, from *net.UnixConn) error {
	defer func() { _ = from.Close() }()
	defer context.AfterFunc(ctx, func() { _ = from.Close() })()
	if err := checkPeer(from); err != nil {
		return err
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	for text := make([]byte, maxName); ; {
		_ = from.SetDeadline(time.Now().Add(receiveTimeout))
		n, fds, err := rawio.ReceiveFiles(from, text, maxFiles)
		if err != nil {
			return err
		}

		name := string(text[:n])
		switch {
		case len(fds) == 0:
			return fmt.Errorf("received %q without files", name)
		case name == socketName:
			return s.confirm(from, fds)
		}
		s.files[name] = append(s.files[name], fds...)
		s.available[name] = true
	}
}

// confirm completes the handover after the last packet, whose fds hold the listening socket. It sends
// "taken" to the predecessor and waits for "yours".
func (s *Store) confirm(from *net.UnixConn, fds []int) error {
	file := os.NewFile(uintptr(fds[0]), "socket")
	closeAll(fds[1:])
	l, err := net.FileListener(file)
	_ = file.Close()
	if err != nil {
		return err
	}

	socket, ok := l.(*net.UnixListener)
	if !ok {
		err = fmt.Errorf("it is listening on %v", l.Addr())
	} else if _, err = from.Write([]byte("taken")); err == nil {
		err = expect(from, "yours")
	}
	if err != nil {
		_ = l.Close() // otherwise the next attempt would connect to this process
		return err
	}

	s.socket = socket
	return nil
}

func expect(conn *net.UnixConn, word string) error {
	b := make([]byte, maxName)
	n, err := conn.Read(b)
	if err == nil && string(b[:n]) != word {
		err = fmt.Errorf("received %q, want %q", b[:n], word)
	}
	return err
}
