package agent_test

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/chans"
)

// fleetProgram simulates a program that keeps a site's device open and reopens it one second after any failure. It
// only sends while a request is outstanding, so its session is otherwise idle.
type fleetProgram struct {
	host   *fleetHost
	device string
	stop   func()
	asked  chan struct{}

	request, response atomic.Uint32 // latest sequence numbers; only the low byte is sent
	opens             atomic.Int32  // number of successful opens; more than one means that the program lost its port
}

// openDevices starts a program on the host for the device of each site. They stop and start with the host.
func (h *fleetHost) openDevices(sites ...*fleetHost) (started []*fleetProgram) {
	for _, site := range sites {
		p := &fleetProgram{host: h, device: site.device, asked: make(chan struct{}, 1)}
		p.start()
		started = append(started, p)
	}
	h.programs = append(h.programs, started...)
	return started
}

// closeDevices stops the host's programs and removes them, so that powerOn does not restart them.
func (h *fleetHost) closeDevices() {
	h.stopPrograms()
	h.programs = nil
}

func (h *fleetHost) stopPrograms() {
	var stopping sync.WaitGroup // closing a port can take two seconds
	for _, p := range h.programs {
		stopping.Go(p.stop)
	}
	stopping.Wait()
}

// askDevices makes each program send a new request. The returned function reports whether all of them have
// received a response.
func askDevices(programs ...*fleetProgram) (haveResponded func() bool) {
	for _, p := range programs {
		p.request.Add(1)
		chans.Signal(p.asked)
	}
	return func() bool { return !slices.ContainsFunc(programs, (*fleetProgram).isWaiting) }
}

func (p *fleetProgram) isWaiting() bool { return byte(p.request.Load()) != byte(p.response.Load()) }

func (p *fleetProgram) start() {
	ctx, cancel := context.WithCancel(p.host.t.Context())
	c := p.host.Client()
	var running sync.WaitGroup
	running.Go(func() {
		for ctx.Err() == nil {
			if port, err := c.OpenPort(ctx, p.device, client.PortOptions{}); err == nil {
				p.opens.Add(1)
				p.talk(ctx, port)
			}
			select {
			case <-ctx.Done():
			case <-time.After(time.Second):
			}
		}
	})
	p.stop = func() { cancel(); running.Wait() }
	p.host.t.Cleanup(p.stop)
}

// talk sends requests and reads responses until the port fails or ctx is cancelled. It then closes the port.
func (p *fleetProgram) talk(ctx context.Context, port *client.Port) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	defer running.Wait()

	running.Go(func() {
		<-ctx.Done()
		port.Close()
	})

	running.Go(func() {
		defer cancel()
		var b [1]byte
		for {
			if _, err := port.Read(b[:]); err != nil {
				return
			}
			p.response.Store(uint32(b[0]))
		}
	})

	for ctx.Err() == nil {
		var again <-chan time.Time
		if p.isWaiting() {
			_, _ = port.Write([]byte{byte(p.request.Load())}) // the reader goroutine detects a failed port
			again = time.After(2 * time.Second)
		}

		select {
		case <-ctx.Done():
		case <-p.asked:
		case <-again:
		}
	}
}
