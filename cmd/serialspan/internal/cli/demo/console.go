package demo

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
)

const (
	consolePrompt = green + "demo@router" + plain + ":" + blue + "~" + plain + "$ "
	consoleBanner = bold + "A simulated router" + plain + " on a serial port of the host \"edge\". It runs no real shell.\r\n" +
		"Type " + yellow + "top" + plain + " for a full-screen view, or " + yellow + "help" + plain + " for all commands.\r\n\r\n"
	consoleHelp = yellow + "clear      " + plain + "clear the screen\r\n" +
		yellow + "colours    " + plain + "show colours and text styles\r\n" +
		yellow + "echo TEXT  " + plain + "print the text\r\n" +
		yellow + "top        " + plain + "show simulated traffic on the full screen\r\n" +
		"Tab completes a command. The arrow keys edit the line or recall earlier ones.\r\n"
)

var consoleCommands = []string{"clear", "colours", "echo", "help", "top"}

// serveConsole runs a simulated console on port, until ctx is done or I/O fails. It closes port.
func serveConsole(ctx context.Context, port io.ReadWriteCloser) error {
	group, running := errgroup.WithContext(ctx)
	keys := make(chan key)
	group.Go(func() error { return readKeys(running, port, keys) })
	group.Go(func() error { return new(console).run(running, keys, port) })

	<-running.Done()
	port.Close() // unblocks both goroutines
	err := group.Wait()
	if ctx.Err() != nil || errors.Is(err, io.EOF) {
		return nil
	}
	return fmt.Errorf("serve simulated console: %w", err)
}

// console imitates the shell of a router, on a screen of 80×24. Its commands only print text.
type console struct {
	editor lineEditor
	top    *topView // nil at the prompt
}

func (c *console) run(ctx context.Context, keys <-chan key, screen io.Writer) error {
	tick := time.Tick(time.Second)
	for output := consoleBanner + consolePrompt; ; {
		if output != "" {
			if _, err := screen.Write([]byte(output)); err != nil {
				return err
			}
		}

		select {
		case <-ctx.Done():
			return nil
		case k := <-keys:
			output = c.press(k)
		case <-tick:
			output = c.tick()
		}
	}
}

// tick returns what the console prints by itself after another second.
func (c *console) tick() string {
	if c.top == nil {
		return ""
	}
	c.top.seconds++
	return c.top.draw()
}

// press returns what the console prints in response to a key.
func (c *console) press(k key) string {
	if c.top != nil {
		return c.pressInTop(k)
	}

	switch k {
	case keyEnter:
		return "\r\n" + c.execute(c.editor.accept())
	case keyCtrlC:
		c.editor.reset()
		return "^C\r\n" + consolePrompt
	case keyCtrlL:
		return clearScreen + c.editor.draw()
	}
	return c.editor.press(k)
}

func (c *console) pressInTop(k key) string {
	if k == 'q' || k == keyCtrlC {
		c.top = nil
		return leaveFullScreen + consolePrompt
	}
	c.top.press(k)
	return c.top.draw()
}

// execute returns a command's output, followed by the prompt if the command has finished.
func (c *console) execute(line string) string {
	var output string
	switch command, text, _ := strings.Cut(line, " "); command {
	case "":
	case "clear":
		output = clearScreen
	case "colours":
		output = colourChart()
	case "echo":
		output = text + "\r\n"
	case "help":
		output = consoleHelp
	case "stty": // the web UI suggests it
		output = "this console always uses 80 columns and 24 rows\r\n"
	case "top":
		c.top = new(topView)
		return enterFullScreen + c.top.draw()
	default:
		output = red + command + ": not simulated" + plain + "; type help for a list of commands\r\n"
	}
	return output + consolePrompt
}
