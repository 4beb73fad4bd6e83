package console

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/use"
)

const (
	inputSize = 32 << 10
	ackSize   = 4 << 10
	never     = 1000 * time.Hour
)

// slowPort is a port whose device acknowledges ackSize bytes at each interval.
type slowPort struct {
	line     string
	path     string
	interval time.Duration
	// From the time faultFrom until faultUntil, the port has the state fault.
	fault                 use.State
	faultFrom, faultUntil time.Duration
	failsAt               time.Duration // the first drain fails at this time; 0 for never

	began     time.Time
	closed    chan struct{}
	hasFailed bool
}

func (p *slowPort) Unacknowledged() int {
	return max(0, inputSize-ackSize*int(time.Since(p.began)/p.interval))
}

func (p *slowPort) Drain() error {
	endsAt, err := inputSize/ackSize*p.interval, error(nil)
	if p.failsAt > 0 && !p.hasFailed {
		p.hasFailed = true
		endsAt, err = p.failsAt, errors.New("the drain has failed")
	} else if p.hasFailed && p.Unacknowledged() == 0 {
		endsAt = never // the device has not come back
	}

	select {
	case <-time.After(endsAt - time.Since(p.began)):
		return err
	case <-p.closed:
		return net.ErrClosed
	}
}

func (p *slowPort) Status() use.Status {
	settings, _ := line.Parse(p.line) // zero if it is empty
	if now := time.Since(p.began); now > p.faultFrom && now < p.faultUntil {
		return use.Status{State: p.fault, Line: settings}
	}
	return use.Status{State: use.Connected, Line: settings}
}

func (p *slowPort) Stick() (d client.Device) {
	d.Hardware.Path = p.path
	return d
}

func TestDeliveryOfPipedInput(t *testing.T) {
	const s, fast, gateway = time.Second, "115200n81", "tcp://esp:23"
	for name, test := range map[string]struct {
		port  slowPort
		takes time.Duration
		cause string // empty if await must succeed
	}{
		"9600 baud":              {slowPort{line: "9600n81", interval: 4 * s}, 32 * s, ""},
		"1200 baud":              {slowPort{line: "1200n81", interval: 80 * s}, 640 * s, ""},
		"a pause":                {slowPort{line: fast + "/rtscts", interval: 290 * s}, 2320 * s, ""},
		"a slow gateway":         {slowPort{path: gateway, interval: 290 * s}, 2320 * s, ""},
		"an outage of 14 s":      {slowPort{line: fast, interval: 40 * s / 8, fault: use.Holding, faultFrom: s, faultUntil: 15 * s}, 40 * s, ""},
		"a new session":          {slowPort{line: fast, interval: s, failsAt: 2 * s}, 8 * s, ""},
		"the device reboots":     {slowPort{line: fast, interval: s / 8, failsAt: 2 * s, fault: use.Holding, faultFrom: s, faultUntil: never}, 2 * s, ""},
		"the device is taken":    {slowPort{line: fast, interval: never, fault: use.Kicked, faultFrom: 3 * s, faultUntil: never}, 3 * s, ""},
		"a long outage":          {slowPort{line: fast, interval: never, fault: use.Holding, faultFrom: s, faultUntil: never}, 16 * s, "unavailable for 15s"},
		"no session any more":    {slowPort{line: fast, interval: s / 8, failsAt: 2 * s, fault: use.Waiting, faultFrom: s, faultUntil: never}, 16 * s, "unavailable"},
		"stuck":                  {slowPort{line: fast, interval: never}, 34 * s, "accepted no data for 34s"},
		"stuck at 1200 baud":     {slowPort{line: "1200n81", interval: never}, 115 * s, "accepted no data for 1m55s"},
		"an endless pause":       {slowPort{line: fast + "/xonxoff", interval: never}, 300 * s, "accepted no data for 5m0s"},
		"stuck behind a gateway": {slowPort{path: gateway, interval: never}, 300 * s, "accepted no data"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := &test.port
				p.began, p.closed = time.Now(), make(chan struct{})
				defer close(p.closed)

				err := delivery{port: p, sent: inputSize}.await(t.Context())
				if (err == nil) != (test.cause == "") || (err != nil && !strings.Contains(err.Error(), test.cause)) {
					t.Errorf("await returned %v, want the cause %q", err, test.cause)
				}
				if took := time.Since(p.began).Round(s); took != test.takes {
					t.Errorf("await took %v, want %v", took, test.takes)
				}
			})
		})
	}
}

// The gateway's host has acknowledged the whole input, so no gap shows that it is still in the connection.
func TestInterruptedDeliveryFails(t *testing.T) {
	for name, test := range map[string]struct {
		sent        uint64
		interruptAt time.Duration
		fails       bool
	}{
		"during the delivery": {inputSize, 5 * time.Second, true},
		"after the delivery":  {inputSize, 9 * time.Second, false},
		"without input":       {0, 0, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := &slowPort{path: "tcp://esp:23", interval: time.Second, began: time.Now(), closed: make(chan struct{})}
				defer close(p.closed)
				ctx, cancel := context.WithTimeout(t.Context(), test.interruptAt)
				defer cancel()

				err := delivery{port: p, sent: test.sent}.await(ctx)
				if _, isInDoubt := errors.AsType[*undeliveredError](err); isInDoubt != test.fails {
					t.Errorf("await returned %v, want input in doubt: %v", err, test.fails)
				}
			})
		})
	}
}

func TestBytesInDoubt(t *testing.T) {
	for _, test := range []struct {
		path       string
		sent, lost int
		want       string
	}{
		{"/dev/ttyNONE0", 100_000, 50_000, "up to 58192 of 100000 bytes"},
		{"/dev/ttyNONE0", 7, 0, "up to 7 of 7 bytes"},
		{"tcp://esp:23", 200_000, 0, "up to 131072 of 200000 bytes"},
	} {
		c := &console{device: &device{name: "plotter", lost: client.Losses{ToDevice: uint64(test.lost)}}}
		c.count(test.sent)
		err := c.inputInDoubt(delivery{port: &slowPort{path: test.path}}.failure("it is stuck").(*undeliveredError))
		if !errors.Is(err, client.Failed) || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%+v: got %v, want Failed with that text", test, err)
		}
	}
}
