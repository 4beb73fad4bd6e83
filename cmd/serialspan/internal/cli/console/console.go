// Package console connects a terminal or a pipe to a device, with the keys of picocom(1).
//
// Typed bytes go through the key commands, the local echo, the output map and the pacer, in that order. A file
// goes only through the pacer. The device's bytes are written to the log, and then go through the input map and
// the timestamps.
//
// Run starts all goroutines. It waits for them to end, except for the one that reads the input, and those that wait
// for its delivery.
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
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/serialspan/serialspan/bridge/capture"
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/chans"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/output"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/terminal"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/view"
	"github.com/serialspan/serialspan/registry"
	"github.com/serialspan/serialspan/registry/naming"
)

// Config says how a console runs.
type Config struct {
	output.Streams
	Take   bool          // take the device from its current user
	Wait   bool          // wait while the device is in use
	Echo   bool          // show typed bytes
	Linger time.Duration // after piped input is delivered, exit when the device has been silent for this long

	Log        string // file to which the device's bytes are appended; empty: none
	Timestamps bool   // put the time before each line, in Out and in Log
	Escape     Escape // the key that begins each command

	InputMap  CharMap       // applied to the device's bytes in Out, but not in Log
	OutputMap CharMap       // applied to the bytes from In
	CharDelay time.Duration // pause between two characters sent to the device; 0 for none
	LineDelay time.Duration // pause between two lines sent to the device; at least CharDelay is used
}

// Run opens a device and connects the streams to it. If In is a terminal, Run puts it into raw mode, handles the
// commands in Keys, and waits for an unavailable device. Run returns nil when the user quits, In ends, or ctx is
// done.
func Run(ctx context.Context, agent *client.Client, name string, config Config) (err error) {
	c := &console{in: config.In, out: config.Out, linger: config.Linger, opened: time.Now(), restore: func() {}, notes: make(chan client.PortEvent, 64)}
	c.inputMap = config.InputMap
	c.outputMap = config.OutputMap
	c.messages = &messageWriter{to: config.Err, terminal: config.In}

	var logStamps stamper
	if config.Timestamps {
		c.stamper.layout = screenLayout
		logStamps.layout = logLayout
	}
	if config.Echo {
		c.echo = config.Out
	}
	if config.Log != "" {
		if c.log, err = openLog(config.Log, logStamps); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, c.log.close()) }()
	}

	right := client.TakePolite // by default, opening a console must not interrupt the device's current user
	if config.Take {
		right = client.TakeForce
	}
	c.device = &device{
		agent:   agent,
		name:    name,
		waits:   terminal.Is(config.In),
		options: client.PortOptions{Take: right, Wait: config.Wait, Kind: client.KindConsole, Event: c.note},
	}
	c.pacer = &pacer{port: c.device, charDelay: config.CharDelay, lineDelay: config.LineDelay}

	past := c.inputMap.apply(recentOutput(ctx, config.In, agent, name))
	if err := c.device.open(ctx); err != nil {
		return view.Reason(name, err)
	}
	defer c.device.close()

	if c.device.waits {
		// Restore the terminal also after a signal and a panic.
		var stop func()
		ctx, stop = signal.NotifyContext(ctx, syscall.SIGQUIT)
		defer stop()

		// SIGPIPE also arrives when the agent's socket breaks, so discard it and rely on the errors of writes.
		brokenPipes := make(chan os.Signal, 1)
		signal.Notify(brokenPipes, syscall.SIGPIPE)
		defer signal.Stop(brokenPipes)
		defer ignoreSuspend()()

		if c.restore, err = terminal.MakeRaw(config.In.(*os.File)); err != nil {
			return err
		}
		defer c.restore()

		c.in = terminal.Keys(config.In.(*os.File))
		if c.pacer.hasDelays() {
			c.backlog = &backlog{pacer: c.pacer, show: c.messages.show, sent: c.count, lost: c.countDiscarded, added: make(chan struct{}, 1)}
		}
		c.keys = &consoleKeys{
			messages: c.messages, escape: config.Escape, port: c.device, backlog: c.backlog,
			status: func() string { return c.status(ctx) },
			file:   &consoleFile{port: c.device, pacer: c.pacer, messages: c.messages, sent: c.count, restoreOnPanic: c.restoreOnPanic},
		}

		if len(past) > 0 {
			fmt.Fprintf(config.Out, "%s\r\n", past)
		}
		if port, _ := c.device.current(); port != nil {
			fmt.Fprint(c.messages, c.messages.lines("", connectedText(port)))
		}
		fmt.Fprint(c.messages, config.Escape.rename("Ctrl-A Ctrl-X quits, Ctrl-A Ctrl-H shows help\r\n"))
		defer fmt.Fprint(c.messages, "\r\n")
	}

	err = c.run(ctx)
	if undelivered, ok := errors.AsType[*undeliveredError](err); ok {
		return c.inputInDoubt(undelivered)
	}
	if err != nil {
		return view.Reason(name, err)
	}
	return c.checkInputArrived()
}

// checkInputArrived returns an error if piped input may have been lost. A person at a terminal has seen a message
// instead. It only warns about input that the device has answered, or a script would repeat a command such as "reboot".
func (c *console) checkInputArrived() error {
	lost := c.device.losses()
	advice := c.lossAdvice()

	switch {
	case c.device.waits || c.sent.Load() == 0:
		return nil
	case lost.ToDevice > c.answered.Load():
		return client.Errorf(client.Failed, advice, "up to %s of the input did not reach device %q", output.Size(lost.ToDevice), c.device.name)
	case c.mayHaveLostInput.Load():
		return client.Errorf(client.Failed, advice, "the session with device %q had a gap, so some of the input may be lost", c.device.name)
	case lost.ToDevice > 0:
		c.show(fmt.Sprintf("warning: device %q sent output and then disconnected; the input may have arrived, so check the device before you send it again",
			c.device.name))
	}
	return nil
}

// lossAdvice returns the next step after piped input may have been lost.
func (c *console) lossAdvice() string {
	return fmt.Sprintf("run `serialspan events %s` to see why, and check the device before you send it again", naming.ShellWord(c.device.name))
}

// statusTimeout is how long the status line waits for the agent.
const statusTimeout = time.Second

// status returns the line that Ctrl-A Ctrl-V shows.
func (c *console) status(ctx context.Context) string {
	text := c.device.name
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	if found, err := c.device.agent.Resolve(ctx, c.device.name); err != nil {
		text += ": " + err.Error()
	} else {
		d := found.Device
		text = fmt.Sprintf("%s on %s, %s", d.Name, d.Node, d.State)
		if d.User != "" {
			text += " by " + d.User
		}
	}

	known, on := c.device.Modem()
	text += fmt.Sprintf("; %s, %s; open for %s, %s sent, %s received", output.Dash(c.device.Line().String()), modemText(known, on),
		output.Since(time.Since(c.opened)), output.Size(c.sent.Load()), output.Size(c.received.Load()))
	if lost := c.device.losses(); lost.Gaps > 0 {
		text += fmt.Sprintf("; %d gaps, %s lost", lost.Gaps, output.Size(lost.FromDevice+lost.ToDevice))
		if lost.Unknown {
			text += " or more"
		}
	}
	if _, note := c.device.condition(); note != "" {
		text += "; " + note
	}
	return text
}

// console copies between a user and a device until either ends.
type console struct {
	device   *device
	in       io.Reader
	out      io.Writer
	echo     io.Writer             // receives the echo of typed bytes; nil for no echo
	keys     *consoleKeys          // handles Ctrl-A commands; if nil, every byte is sent
	linger   time.Duration         // see Config.Linger
	restore  func()                // restores the terminal before a panic ends the process
	stamper  stamper               // adds timestamps to out
	log      *logFile              // nil if there is no log
	messages *messageWriter        // shows messages to the user
	notes    chan client.PortEvent // events that are waiting to be shown

	inputMap, outputMap CharMap
	pacer               *pacer   // all bytes for the device go through it
	backlog             *backlog // nil without a terminal, or without pauses

	opened           time.Time
	mayHaveLostInput atomic.Bool   // a gap of unknown size concerned bytes for the device
	answered         atomic.Uint64 // bytes that count as lost, but have probably arrived; see client.PortEvent.Answered

	sent, received atomic.Uint64 // bytes
	discarded      atomic.Uint64 // typed bytes that were discarded since the device was last connected
}

// joinTimeout is how long to wait at the end for a terminal that is stuck.
const joinTimeout = time.Second

// run returns nil when the user quits, in ends, or ctx is done. It fails if piped input has ended, but is not delivered.
//
// It starts three goroutines: one copies from c.in to the device, one copies from the device to c.out, and one
// shows events. A fourth sends the backlog, and a fifth runs while a file is being sent. When run returns, the
// goroutine that reads the device has ended, unless c.out is stuck. The goroutine that reads c.in may still be
// blocked in Read, which cannot be interrupted on a terminal. It ends with the process.
func (c *console) run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	typed := make(chan error, 1) // receives the result of send
	go func() {
		defer c.restoreOnPanic()
		typed <- c.send(ctx)
	}()

	received := make(chan error, 1)
	activity := make(chan struct{}, 1)
	go func() {
		defer c.restoreOnPanic()
		defer close(received)
		received <- c.receive(ctx, activity)
	}()

	over, shown := make(chan struct{}), make(chan struct{})
	go func() {
		defer c.restoreOnPanic()
		defer close(shown)
		c.showNotes(over)
		c.backlog.stop()
	}()

	var pacing sync.WaitGroup
	if c.backlog != nil {
		pacing.Go(func() {
			defer c.restoreOnPanic()
			c.backlog.run(ctx)
		})
	}

	err := c.wait(ctx, typed, received, activity)

	cancel()
	close(over)
	c.device.close()
	pacing.Wait()
	select {
	case <-received:
	case <-time.After(joinTimeout): // out is stuck
	}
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

// wait returns when the console must end. After piped input has ended, it waits for its delivery, and then lingers.
func (c *console) wait(ctx context.Context, typed, received <-chan error, activity <-chan struct{}) error {
	var idle <-chan time.Time
	var input delivery
	var delivered chan error // not nil while piped input has ended, but is not delivered yet
	ended := func(err error) error {
		if errors.Is(err, io.EOF) || errors.Is(err, net.ErrClosed) {
			return nil
		}
		return err
	}

	for {
		select {
		case <-ctx.Done():
			if delivered != nil {
				return <-delivered
			}
			return nil
		case err := <-received:
			if delivered != nil && ended(err) != nil {
				return input.failure(c.causeOf(err))
			}
			return ended(err)
		case err := <-typed:
			typed = nil
			hasTerminalEnded := c.keys != nil && err == nil
			if errors.Is(err, errQuit) || hasTerminalEnded {
				return nil
			}
			if err != nil { // the goroutine that reads the device gets a more useful error
				return ended(<-received)
			}

			port, _ := c.device.current() // a piped console keeps its first port
			input = delivery{port: port, sent: c.sent.Load()}
			delivered = make(chan error, 1)
			go func(result chan<- error) { result <- input.await(ctx) }(delivered)
		case err := <-delivered:
			if err != nil {
				return err
			}
			delivered = nil
			idle = time.After(c.linger)
		case <-activity:
			if idle != nil {
				idle = time.After(c.linger)
			}
		case <-idle:
			return nil
		}
	}
}

// causeOf words the error that has ended the session, without its advice.
func (c *console) causeOf(err error) string {
	cause, _ := registry.Detail(client.AsError(view.Reason(c.device.name, err)).Text).Split()
	return cause
}

// errQuit means that the user typed Ctrl-A Ctrl-X.
var errQuit = errors.New("quit")

// send copies from the user to the device. It returns nil at the end of the input.
func (c *console) send(ctx context.Context) error {
	buf := make([]byte, 4096)
	in := timedInput{from: c.in, emptyAt: c.opened}
	for {
		n, typedAt, readErr := in.read(buf)
		for p := buf[:n]; len(p) > 0; {
			send, action, rest := p, sendOnly, []byte(nil)
			if c.keys != nil {
				send, action, rest = c.keys.feed(p)
			}

			if err := c.write(ctx, send, typedAt); err != nil {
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
			return nil // any read error counts as the end of the input
		}
	}
}

// write sends typed bytes to the device. If there is no backlog, it blocks during the pacer's pauses.
func (c *console) write(ctx context.Context, typed []byte, typedAt time.Time) error {
	if len(typed) == 0 {
		return nil
	}

	p := c.outputMap.apply(typed)
	taken := 0
	err := c.device.withPort(func(*client.Port) (err error) {
		if c.echo != nil {
			c.echo.Write(bytes.ReplaceAll(typed, []byte("\r"), []byte("\r\n")))
		}
		if c.backlog != nil {
			c.backlog.add(p, typedAt)
			taken = len(p)
			return nil
		}
		taken, err = c.pacer.write(ctx, p, typedAt)
		c.count(taken)
		return err
	})

	if c.device.waits { // the goroutine that reads the device decides whether the console ends
		c.countDiscarded(len(p) - taken)
		return nil
	}
	return err
}

func (c *console) count(n int) { c.sent.Add(uint64(max(n, 0))) }

func (c *console) countDiscarded(n int) { c.discarded.Add(uint64(n)) }

// receive copies from the device to the user, and returns the error that ended the copying.
func (c *console) receive(ctx context.Context, activity chan<- struct{}) error {
	buf := make([]byte, 32<<10)
	for {
		n, err := c.device.read(ctx, buf)
		if n > 0 {
			c.received.Add(uint64(n))
			c.showLogError(c.log.write(buf[:n]))
			if _, err := c.out.Write(c.stamper.stamp(c.inputMap.apply(buf[:n]))); errors.Is(err, syscall.EPIPE) {
				return io.EOF // the pipe's reader has exited, as head(1) does
			} else if err != nil {
				return fmt.Errorf("write output: %w", err)
			}
			chans.Signal(activity)
		}
		if err != nil {
			return err
		}
	}
}

const (
	// historyBytes is how many earlier bytes a console shows at its start: about a screen.
	historyBytes = 2000
	// historyAge is the maximum age of these bytes. historyTimeout limits the wait for them.
	historyAge, historyTimeout = 24 * time.Hour, 2 * time.Second
)

// recentOutput returns the last lines that a device sent. It returns nil if the device has no history, or if the
// input is not a terminal.
func recentOutput(ctx context.Context, in io.Reader, agent *client.Client, device string) []byte {
	if f, ok := in.(*os.File); !ok || !terminal.Is(f) {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, historyTimeout)
	defer cancel()
	found, err := agent.Resolve(ctx, device)
	if err != nil || !slices.Contains(found.Device.Capabilities, session.CapabilityHistory) {
		return nil // opening the device will report the error
	}

	history, err := agent.OpenHistory(ctx, device, historyAge)
	if err != nil {
		return nil
	}

	var last []byte
	err = view.ReadAlong(ctx, history, func(e capture.Event) error {
		if e.Kind == capture.Live {
			return io.EOF
		}
		if e.Kind == capture.FromDevice {
			last = append(last, e.Data...)
			last = last[max(0, len(last)-historyBytes):]
		}
		return nil
	})

	if i := bytes.IndexByte(last, '\n'); i >= 0 && len(last) == historyBytes {
		last = last[i+1:]
	}
	if err != nil {
		return nil
	}
	return bytes.TrimRight(last, "\r\n")
}
