package ptyuart

import "golang.org/x/sys/unix"

// CatchUp does what the port does when any terminal of the host is opened or closed.
func (p *Port) CatchUp() { p.current().inOrder(nil) }

// WriteUnseen writes through a file whose open the port has not seen, as a program does through /dev/tty.
func (p *Port) WriteUnseen(text string) (err error) {
	_ = p.current().tty.Slave.Control(func(fd uintptr) { _, err = unix.Write(int(fd), []byte(text)) })
	return err
}

// AwaitFinalHangUp returns once the port has stopped replacing its terminal.
func (p *Port) AwaitFinalHangUp() { p.running.Wait() }
