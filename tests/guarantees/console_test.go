package guarantees

import (
	"context"
	"io"
	"os"
	"os/exec"
	"time"

	"github.com/serialspan/serialspan/tests/internal/lab"
)

// consolePort is a `serialspan console` with pipes as its input and output.
type consolePort struct {
	io.Reader
	io.WriteCloser
	process   *exec.Cmd
	hasFailed bool // the exit code was not 0; valid after Close
}

func openConsole(desk *lab.Agent, device string) (*consolePort, error) {
	// A console that has exited during an outage keeps the device for the hold time, so take it as other programs do.
	process := desk.Host().Command(context.Background(), desk.Program, "console", device, "--take", "--socket", desk.Socket())
	input, err := process.StdinPipe()
	if err != nil {
		return nil, err
	}
	output, writer, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer writer.Close()

	process.Stdout = writer
	return &consolePort{Reader: output, WriteCloser: input, process: process}, process.Start()
}

// Close ends the input, and waits for the console to exit.
func (c *consolePort) Close() error {
	_ = c.WriteCloser.Close()
	defer time.AfterFunc(recoveryLimit, func() { _ = c.process.Process.Kill() }).Stop()

	c.hasFailed = c.process.Wait() != nil
	return nil
}
