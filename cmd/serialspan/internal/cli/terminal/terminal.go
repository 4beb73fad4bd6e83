// Package terminal handles the user's own terminal: whether there is one, its size, raw mode for the
// console, and prompts. The ttys of serial devices are in bridge.
//
// References: termios(3), ioctl_tty(2).
package terminal

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"golang.org/x/term"
)

// Is reports whether v, a reader or writer, is a terminal.
func Is(v any) bool {
	f, ok := v.(*os.File)
	return ok && control(f, check) == nil
}

// IsForeground reports whether in is a terminal on which this process runs in the foreground.
func IsForeground(in io.Reader) bool {
	f, ok := in.(*os.File)
	return ok && control(f, checkForeground) == nil
}

// Size returns the columns and rows of the terminal v. Both are 0 if v is not a terminal.
func Size(v any) (columns, rows int) {
	f, ok := v.(*os.File)
	if !ok {
		return 0, 0
	}
	_ = control(f, func(fd int) (err error) {
		columns, rows, err = term.GetSize(fd)
		return err
	})
	return columns, rows
}

// check fails if the descriptor is not a terminal. It also enables escape sequences, because all code that prints them
// first checks for a terminal.
func check(fd int) error {
	if !term.IsTerminal(fd) {
		return errors.New("not a terminal")
	}
	enableEscapes(fd)
	return nil
}

// MakeRaw makes the terminal deliver each key immediately and unchanged, including Ctrl-C. The function restore
// restores the previous settings, and may be called twice.
func MakeRaw(f *os.File) (restore func(), err error) {
	var before *term.State
	err = control(f, func(fd int) (err error) {
		before, err = term.MakeRaw(fd)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("change terminal settings: %w", err)
	}
	return func() { control(f, func(fd int) error { return term.Restore(fd, before) }) }, nil
}

// control calls the function do with the file descriptor of f. Unlike f.Fd, it does not switch a non-blocking
// file to blocking mode.
func control(f *os.File, do func(fd int) error) error {
	raw, err := f.SyscallConn()
	if err != nil {
		return err
	}
	closed := raw.Control(func(fd uintptr) { err = do(int(fd)) })
	return cmp.Or(closed, err)
}

// Ask reads one line from in and returns it without the line ending. If in is a terminal, it first writes prompt
// to out. It also returns when ctx is done. The reading goroutine may then block until the process ends, so only
// a command that is about to exit may use Ask.
func Ask(ctx context.Context, in io.Reader, out io.Writer, prompt string) (string, error) {
	if Is(in) {
		fmt.Fprint(out, prompt)
	}
	return readLine(ctx, in)
}

// AskSecret is Ask without echo.
func AskSecret(ctx context.Context, in io.Reader, out io.Writer, prompt string) (string, error) {
	if f, ok := in.(*os.File); ok && Is(in) {
		restore, err := hideInput(f)
		if err != nil {
			return "", err
		}
		defer restore()
		defer fmt.Fprintln(out)
	}
	return Ask(ctx, in, out, prompt)
}

func readLine(ctx context.Context, in io.Reader) (string, error) {
	type answer struct {
		line string
		err  error
	}
	got := make(chan answer, 1)
	go func() {
		line, err := bufio.NewReader(io.LimitReader(in, 4096)).ReadString('\n')
		got <- answer{line, err}
	}()
	select {
	case <-ctx.Done():
		return "", fmt.Errorf("read answer: %w", context.Cause(ctx))
	case a := <-got:
		if a.err != nil && !(errors.Is(a.err, io.EOF) && a.line != "") {
			return "", fmt.Errorf("read answer: %w", a.err)
		}
		return strings.TrimRight(a.line, "\r\n"), nil
	}
}
