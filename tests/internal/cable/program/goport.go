package main

import (
	"context"
	"errors"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/tests/internal/cable"
)

// goPort implements port with package client.
type goPort struct {
	*client.Port
	input  []byte // bytes read ahead by poll or view
	hungUp bool
}

func openGo(socket, device string) (port, error) {
	p, err := client.New(client.Config{Socket: socket}).OpenPort(context.Background(), device, client.PortOptions{})
	return &goPort{Port: p}, err
}

// fill appends to p.input whatever arrives within the timeout. A timeout of -1 blocks until a byte arrives.
func (p *goPort) fill(within time.Duration) error {
	var buf [64]byte
	_ = p.SetReadTimeout(within) // cannot fail for 0 or -1
	n, err := p.Read(buf[:])
	p.input = append(p.input, buf[:n]...)
	if err != nil {
		p.hungUp = true
		return errHungUp
	}
	return nil
}

func (p *goPort) call(s cable.Step) (err error) {
	switch s.Verb {
	case "write":
		_, err = p.Write([]byte(s.Argument))
	case "poll":
		if len(p.input) == 0 {
			err = p.fill(-1)
		}
	case "drain":
		err = p.Drain()
	case "flush":
		p.input = nil
		err = errors.Join(p.ResetInputBuffer(), p.ResetOutputBuffer())
	case "break":
		err = p.Break(time.Millisecond)
	case "dtr":
		err = p.SetDTR(s.Argument == "on")
	case "rts":
		err = p.SetRTS(s.Argument == "on")
	default:
		err = errNoCall
	}

	if err != nil && p.hungUp {
		return errHungUp
	}
	return err
}

func (p *goPort) set(s line.Settings) error {
	if s.Baud == 0 {
		return errNoCall
	}
	err := p.SetLine(s)
	if errors.Is(err, client.Failed) {
		return errRefused
	}
	return err
}

func (p *goPort) read() (byte, error) {
	if err := p.call(cable.Step{Verb: "poll"}); err != nil {
		return 0, err
	}
	b := p.input[0]
	p.input = p.input[1:]
	return b, nil
}

func (p *goPort) view() (line.Settings, string, error) {
	s := p.Line()
	s.Baud = cable.Nominal(s.Baud)
	_, on := p.Modem()
	return s, (on & shownLines).String(), p.fill(0)
}

func (p *goPort) close() error { return p.Close() }
