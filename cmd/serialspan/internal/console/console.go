// Package console connects a terminal or a pipe to a device, with the keys of picocom(1).
// Run starts all goroutines. It joins them, except the one that reads the input.
package console

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/signal"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/output"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/terminal"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/view"
	"github.com/serialspan/serialspan/registry/naming"
)

// Config says how a console runs.
type Config struct {
	output.Streams
	Take   bool          // take the device from its present user
	Echo   bool          // show typed bytes
	Linger time.Duration // how long the device must be silent after the end of a pipe
}

// Run opens a device and connects the streams to it. If In is a terminal, Run makes it raw and
// obeys the Keys. Run returns nil when the user quits, In ends, or ctx is done.
func Run(ctx context.Context, agent *client.Client, device string, config Config) error {
	console := console{in: config.In, out: config.Out, linger: config.Linger, opened: time.Now(), restore: func() {}, notes: make(chan client.PortEvent, 64)}
	console.say = &lockedWriter{to: config.Err}
	right := client.TakePolite // looking at a device must not end its present use
	if config.Take {
		right = client.TakeForce
	}
	past := pastOf(ctx, config.In, agent, device)
	port, err := agent.OpenPort(ctx, device, client.PortOptions{Take: right, Kind: client.KindConsole, Event: console.note})
	if err != nil {
		return err
	}
	defer port.Close()
	console.device = port
	if f, ok := config.In.(*os.File); ok && terminal.Is(f) {
		// Restore the terminal also after these signals and a panic.
		var stop func()
		ctx, stop = signal.NotifyContext(ctx, syscall.SIGQUIT, syscall.SIGPIPE)
		defer stop()
		signal.Ignore(syscall.SIGTSTP)
		defer signal.Reset(syscall.SIGTSTP)
		restore, err := terminal.MakeRaw(f)
		if err != nil {
			return err
		}
		defer restore()
		console.restore = restore
		console.keys = &consoleKeys{
			say:    console.say,
			status: func() string { return consoleStatus(ctx, agent, port, &console) },
			port:   port,
			file:   &consoleFile{port: port, say: console.say, sent: console.count, restoreOnPanic: console.restoreOnPanic},
		}
		if len(past) > 0 {
			fmt.Fprintf(config.Out, "%s\r\n", past)
		}
		fmt.Fprintf(console.say, "connected to %s, %s; Ctrl-A Ctrl-X quits, Ctrl-A Ctrl-H helps\r\n", naming.Printable(view.StickText(port.Stick())), output.Dash(port.Line().String()))
		defer fmt.Fprint(console.say, "\r\n")
	}
	if config.Echo {
		console.echo = config.Out
	}
	return console.run(ctx)
}

// statusTimeout is how long the status line waits for the agent.
const statusTimeout = time.Second

// consoleStatus is the line that Ctrl-A Ctrl-V shows.
func consoleStatus(ctx context.Context, agent *client.Client, port *client.Port, c *console) string {
	name := port.Device()
	text := name
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	if found, err := agent.Resolve(ctx, name); err != nil {
		text += ": " + err.Error()
	} else {
		d := found.Device
		text = fmt.Sprintf("%s on %s, %s", d.Name, d.Node, d.State)
		if d.User != "" {
			text += " by " + d.User
		}
	}
	known, on := port.Modem()
	text += fmt.Sprintf("; %s, %s; open for %s, %s sent, %s received", output.Dash(port.Line().String()), modemText(known, on),
		output.Since(time.Since(c.opened)), output.Size(c.sent.Load()), output.Size(c.received.Load()))
	if lost := port.Losses(); lost.Gaps > 0 {
		text += fmt.Sprintf("; %d gaps, %s lost", lost.Gaps, output.Size(lost.FromDevice+lost.ToDevice))
		if lost.Unknown {
			text += " or more"
		}
	}
	if note := port.Note(); note != "" {
		text += "; " + note
	}
	return naming.Printable(text)
}

// console copies between a user and a device until either ends.
type console struct {
	device  io.ReadWriteCloser
	in      io.Reader
	out     io.Writer
	echo    io.Writer             // for typed bytes; nil: none
	keys    *consoleKeys          // Ctrl-A commands; nil: every byte is sent
	linger  time.Duration         // how long the device must be silent after the end of in
	restore func()                // restores the terminal before a panic ends the process
	say     io.Writer             // for messages to the user
	notes   chan client.PortEvent // to be shown to the user

	opened         time.Time
	sent, received atomic.Uint64 // bytes
}

// joinTimeout is how long to wait at the end for a terminal that is stuck.
const joinTimeout = time.Second

// run returns nil when the user quits, in ends, or ctx is done.
//
// It starts three goroutines: one copies from in to the device, one from the device to out,
// and one shows events. A fourth sends a file while there is one. On return the one that
// reads the device has ended, unless out is stuck. The one that reads in may still block in
// Read, which cannot be interrupted for a terminal. It ends with the process.
func (c *console) run(ctx context.Context) error {
	typed := make(chan error, 1) // nil: end of input or quit
	go func() {
		defer c.restoreOnPanic()
		typed <- c.send()
	}()
	received := make(chan error, 1)
	activity := make(chan struct{}, 1)
	go func() {
		defer c.restoreOnPanic()
		received <- c.receive(activity)
	}()
	over, shown := make(chan struct{}), make(chan struct{})
	go func() {
		defer c.restoreOnPanic()
		defer close(shown)
		c.showNotes(over)
	}()
	err := c.wait(ctx, typed, received, activity)
	c.device.Close()
	close(over)
	if c.keys != nil {
		c.keys.file.join(joinTimeout)
	}
	select {
	case <-shown:
	case <-time.After(joinTimeout): // the terminal is stuck
	}
	return err
}

// restoreOnPanic restores the terminal before a panic is shown on it.
func (c *console) restoreOnPanic() {
	if failure := recover(); failure != nil {
		c.restore()
		panic(failure)
	}
}

// end closes the device and waits for its reader.
func (c *console) end(received <-chan error) {
	c.device.Close()
	select {
	case <-received:
	case <-time.After(joinTimeout):
	}
}

func (c *console) wait(ctx context.Context, typed, received <-chan error, activity <-chan struct{}) error {
	var idle <-chan time.Time
	ended := func(err error) error {
		if errors.Is(err, io.EOF) || errors.Is(err, net.ErrClosed) {
			return nil
		}
		return err
	}
	for {
		select {
		case <-ctx.Done():
			c.end(received)
			return nil
		case err := <-received:
			return ended(err)
		case err := <-typed:
			typed = nil
			if errors.Is(err, errQuit) || c.keys != nil && err == nil {
				c.end(received)
				return nil
			}
			if err != nil { // the reader of the device has the better error
				return ended(<-received)
			}
			idle = time.After(c.linger)
		case <-activity:
			if idle != nil {
				idle = time.After(c.linger)
			}
		case <-idle:
			c.end(received)
			return nil
		}
	}
}

// errQuit means that the user typed Ctrl-A Ctrl-X.
var errQuit = errors.New("quit")

// send copies from the user to the device; the error is nil at the end of in.
func (c *console) send() error {
	buf := make([]byte, 4096)
	for {
		n, readErr := c.in.Read(buf)
		for p := buf[:n]; len(p) > 0; {
			send, action, rest := p, sendOnly, []byte(nil)
			if c.keys != nil {
				send, action, rest = c.keys.feed(p)
			}
			if err := c.write(send); err != nil {
				return err
			}
			if action == quit {
				return errQuit
			}
			if c.keys != nil {
				c.keys.do(action)
			}
			p = rest
		}
		if readErr != nil {
			return nil // whatever ended it, there is no more input
		}
	}
}

func (c *console) write(p []byte) error {
	if len(p) == 0 {
		return nil
	}
	if c.echo != nil {
		c.echo.Write(bytes.ReplaceAll(p, []byte("\r"), []byte("\r\n")))
	}
	n, err := c.device.Write(p)
	c.count(n)
	return err
}

func (c *console) count(n int) { c.sent.Add(uint64(max(n, 0))) }

// receive copies from the device to the user and returns what ended it.
func (c *console) receive(activity chan<- struct{}) error {
	buf := make([]byte, 32<<10)
	for {
		n, err := c.device.Read(buf)
		if n > 0 {
			c.received.Add(uint64(n))
			if _, err := c.out.Write(buf[:n]); err != nil {
				return fmt.Errorf("write output: %w", err)
			}
			select {
			case activity <- struct{}{}:
			default:
			}
		}
		if err != nil {
			return err
		}
	}
}
