// Command program acts as the application in the cable tests. It runs the serial port calls that a test sends it.
//
//	program SOCKET tty PATH
//	program SOCKET rfc2217|esphome HOST:PORT
//	program SOCKET go AGENT-SOCKET DEVICE
//
// It serves one connection on the UNIX socket. Each line is a burst of calls, and the response is a line with
// their results, separated by "|". The call "view" returns the state that the program reads back from its port.
// The program starts no goroutines.
package main

import (
	"bufio"
	"errors"
	"fmt"
	"log"
	"net"
	"os"
	"strconv"
	"strings"

	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/tests/internal/cable"
)

// port is an open serial port, with one implementation for each access method.
type port interface {
	// call runs any call except open, close, exit, set, speed, read and view.
	call(s cable.Step) error
	set(s line.Settings) error
	read() (byte, error)
	// view returns the line settings and the active modem lines, or "" if the port cannot report those.
	view() (line.Settings, string, error)
	close() error
}

// The messages of these errors are the result strings that package cable defines.
var (
	errHungUp  = errors.New(cable.HungUp)
	errBusy    = errors.New(cable.Busy)
	errRefused = errors.New(cable.Refused)
	errNoCall  = errors.New(cable.NoCall)
)

const shownLines = line.ModemOutputs | line.DCD

type program struct {
	way   string
	where []string
	ports []port // calls go to the first port
}

func main() {
	if len(os.Args) < 4 {
		log.Fatal("usage: program SOCKET tty|rfc2217|esphome|go WHERE...")
	}

	listener, err := net.Listen("unix", os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("listening")
	conn, err := listener.Accept()
	if err != nil {
		log.Fatal(err)
	}
	_ = listener.Close()

	p := &program{way: os.Args[2], where: os.Args[3:]}
	for lines := bufio.NewScanner(conn); lines.Scan(); {
		var results []string
		burst := cable.NewHistory(lines.Text())[0]
		for _, s := range burst {
			result, err := p.call(s)
			if err != nil {
				result = err.Error()
			}
			results = append(results, result)
		}

		fmt.Fprintln(conn, strings.Join(results, "|"))
		if burst[len(burst)-1].Verb == "exit" {
			return
		}
	}
}

func (p *program) call(s cable.Step) (string, error) {
	switch {
	case s.Verb == "exit":
		return cable.OK, nil
	case s.Verb == "open":
		return cable.OK, p.open()
	case len(p.ports) == 0:
		return cable.Closed, nil
	}

	first := p.ports[0]
	switch s.Verb {
	case "close":
		last := p.ports[len(p.ports)-1]
		p.ports = p.ports[:len(p.ports)-1]
		return cable.OK, last.close()
	case "view":
		shown, modem, err := first.view()
		return cable.View(shown, modem), err
	case "read":
		b, err := first.read()
		return string(rune(b)), err
	case "set":
		wanted, err := line.Parse(s.Argument)
		if err != nil {
			return "", err
		}
		return cable.OK, first.set(wanted)
	case "speed":
		baud, _ := strconv.ParseUint(s.Argument, 10, 32)
		wanted, _, err := first.view()
		if err != nil {
			return "", err
		}
		wanted.Baud = uint32(baud)
		return cable.OK, first.set(wanted)
	}
	return cable.OK, first.call(s)
}

func (p *program) open() (err error) {
	var opened port
	switch {
	case p.way == "tty":
		opened, err = openTTY(p.where[0], len(p.ports))
	case len(p.ports) > 0:
		err = errNoCall
	case p.way == "rfc2217":
		opened, err = openRFC2217(p.where[0])
	case p.way == "esphome":
		opened, err = openESPHome(p.where[0])
	default:
		opened, err = openGo(p.where[0], p.where[1])
	}
	if err == nil {
		p.ports = append(p.ports, opened)
	}
	return err
}
