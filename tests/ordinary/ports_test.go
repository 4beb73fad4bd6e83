package ordinary

import (
	"bufio"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
)

// open opens a device's port, as its program does. Close fails if the program learns of a loss in any way.
func (s *site) open(dev *device) (io.ReadWriteCloser, error) {
	switch dev.way {
	case byPTY:
		return lab.TryTTY(dev.path)
	case byConsole:
		return s.startPiped("console", dev.String())
	case byRun:
		return s.startPiped("run", dev.String(), "--", "socat", "-t0.1", "STDIO", "OPEN:{},rawer")
	case byGo:
		port, err := s.server.Client().OpenPort(s.t.Context(), dev.String(), client.PortOptions{})
		return goPort{port}, err
	}

	var conn net.Conn
	err := s.server.Host().Do(func() (err error) {
		conn, err = net.DialTimeout("tcp4", dev.address, programTimeout)
		return err
	})
	switch {
	case err != nil:
		return nil, err
	case dev.way == byRFC2217 && dev.kind.name == modbus.name:
		return newTelnetPort(conn, 9600), nil
	case dev.way == byRFC2217:
		return newTelnetPort(conn, 115200), nil
	case dev.way == byESPHome:
		return newESPHomePort(conn, dev.isZWaveProxy())
	}
	return conn, nil
}

// goPort is a port of the Go library.
type goPort struct{ *client.Port }

func (p goPort) Close() error {
	if err := p.Port.Close(); err != nil {
		return err
	}
	if losses := p.Losses(); losses != (client.Losses{}) {
		return fmt.Errorf("the port has the losses %+v", losses)
	}
	return nil
}

// pipedPort is a serialspan command with pipes as its input and output.
type pipedPort struct {
	io.WriteCloser
	output  *os.File
	process *exec.Cmd
	errors  strings.Builder
}

func (s *site) startPiped(command string, args ...string) (*pipedPort, error) {
	args = append([]string{command, "--socket", s.server.Socket()}, args...)
	p := &pipedPort{process: s.server.Host().Command(context.Background(), s.binary, args...)}

	output, writer, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer writer.Close()
	p.output = output
	p.process.Stdout, p.process.Stderr = writer, &p.errors

	if p.WriteCloser, err = p.process.StdinPipe(); err != nil {
		return nil, err
	}
	return p, p.process.Start()
}

// Read closes the output at its end.
func (p *pipedPort) Read(b []byte) (int, error) {
	n, err := p.output.Read(b)
	if err != nil {
		_ = p.output.Close()
	}
	return n, err
}

// Close ends the input, and waits for the command to exit.
func (p *pipedPort) Close() error {
	_ = p.WriteCloser.Close()
	p.process.WaitDelay = time.Second
	defer time.AfterFunc(30*time.Second, func() { _ = p.process.Process.Kill() }).Stop()

	if err := p.process.Wait(); err != nil {
		return fmt.Errorf("%w: %s", err, p.errors.String())
	}
	return nil
}

// telnetPort is a minimal RFC 2217 client, which ignores the server's commands.
type telnetPort struct {
	net.Conn
	input *bufio.Reader
}

// Telnet's commands (RFC 854). WILL, WONT, DO and DONT follow each other, and each has one argument.
const telnetEnd, telnetBegin, telnetWill, telnetCommand = 240, 250, 251, 255

func newTelnetPort(conn net.Conn, baud uint32) *telnetPort {
	const options = "\xff\xfb\x00" + "\xff\xfd\x00" + "\xff\xfb\x2c" // binary in both directions, and COM-PORT-OPTION
	greeting := binary.BigEndian.AppendUint32([]byte(options+"\xff\xfa\x2c\x01"), baud)
	_, _ = conn.Write(append(greeting, telnetCommand, telnetEnd)) // the first read reports a failure
	return &telnetPort{conn, bufio.NewReader(conn)}
}

func (p *telnetPort) Write(b []byte) (int, error) {
	_, err := io.WriteString(p.Conn, strings.ReplaceAll(string(b), "\xff", "\xff\xff"))
	return len(b), err
}

// Read returns one byte of data.
func (p *telnetPort) Read(b []byte) (int, error) {
	for isInSubnegotiation := false; ; {
		c, err := p.input.ReadByte()
		isData := c != telnetCommand
		if err == nil && !isData {
			c, err = p.input.ReadByte()
			isData = c == telnetCommand
		}

		switch {
		case err != nil:
			return 0, err
		case isData && !isInSubnegotiation:
			return copy(b, []byte{c}), nil
		case isData:
		case c >= telnetWill:
			_, _ = p.input.Discard(1) // the next read reports a failure
		default:
			isInSubnegotiation = c == telnetBegin
		}
	}
}
