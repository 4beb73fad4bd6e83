package ptyuart

import "golang.org/x/sys/unix"

// CatchUp processes pending events, as the port does whenever any PTY on the host is opened or closed.
func (p *Port) CatchUp() { p.current().inOrder(nil) }

// WriteUnseen writes to the PTY without a visible open, like a program that uses /dev/tty.
func (p *Port) WriteUnseen(text string) (err error) {
	_ = p.current().tty.Slave.Control(func(fd uintptr) { _, err = unix.Write(int(fd), []byte(text)) })
	return err
}

// AwaitFinalHangUp returns once the port has stopped replacing its terminal.
func (p *Port) AwaitFinalHangUp() { p.running.Wait() }

// HasStranded reports whether the latest hang-up has affected a program. Call it after the note that the device is back.
func (p *Port) HasStranded() bool { return p.stranded.programs != nil }

// StrandedAdvice returns the advice for such a program.
func (p *Port) StrandedAdvice() string { return p.stranded.next }
