package client

import (
	"context"
	"net/http"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/use"
)

const (
	// maxIncidents is how many incidents may wait for the agent. Further ones are dropped.
	maxIncidents = 32
	// incidentTimeout is how long the agent has to take all that wait.
	incidentTimeout = time.Second
)

// incidentPoster sends the incidents of one use to the agent, in order. It has a goroutine while some
// wait, and wait joins it. An agent that is away or too old does not get them.
type incidentPoster struct {
	client  *Client
	posting sync.WaitGroup

	mu        sync.Mutex
	queue     []use.Incident
	isPosting bool
}

// add is use.Config.Report.
func (p *incidentPoster) add(i use.Incident) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.queue) < maxIncidents {
		p.queue = append(p.queue, i)
	}
	if !p.isPosting {
		p.isPosting = true
		p.posting.Go(p.post)
	}
}

func (p *incidentPoster) post() {
	for all := p.dequeueAll(); len(all) > 0; all = p.dequeueAll() {
		ctx, cancel := context.WithTimeout(context.Background(), incidentTimeout)
		for _, i := range all {
			_, _ = call[struct{}](ctx, p.client, http.MethodPost, "/v1/events", i) // the program has no use for the error
		}
		cancel()
	}
}

// dequeueAll empties the queue. If it was empty, the goroutine must end.
func (p *incidentPoster) dequeueAll() []use.Incident {
	p.mu.Lock()
	defer p.mu.Unlock()
	all := p.queue
	p.queue = nil
	p.isPosting = len(all) > 0
	return all
}

func (p *incidentPoster) wait() { p.posting.Wait() }
