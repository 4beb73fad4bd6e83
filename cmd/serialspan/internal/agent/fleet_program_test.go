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

// fleetProgram keeps a site's device open, and opens it again a second after any failure. It sends only
// while it has a request without a response, so its session is idle otherwise.
type fleetProgram struct {
	host   *fleetHost
	device string
	stop   func()
	asked  chan struct{}

	request, response atomic.Uint32 // the latest of each; only the low byte is sent
	opens             atomic.Int32  // successful ones; more than one means that the program lost its port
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

// closeDevices ends the host's programs for good.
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

// askDevices makes each program send a new request. The result reports whether all have their response.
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

// talk uses a port until it fails or ctx ends, and closes it.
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
			_, _ = port.Write([]byte{byte(p.request.Load())}) // Read reports a failure too
			again = time.After(2 * time.Second)
		}
		select {
		case <-ctx.Done():
		case <-p.asked:
		case <-again:
		}
	}
}
