package client

import (
	"context"
	"net/http"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/problem"
)

const (
	// maxIncidents limits the queue of incidents for the agent. Further incidents are dropped.
	maxIncidents = 32
	// incidentTimeout is the time limit for posting one batch of queued incidents.
	incidentTimeout = time.Second
)

// incidentPoster sends the incidents of one use.Use to the agent, in order. A goroutine runs while the
// queue is not empty, and wait joins it. Incidents are lost if the agent is unavailable or too old.
type incidentPoster struct {
	client  *Client
	posting sync.WaitGroup

	mu        sync.Mutex
	queue     []use.Incident
	isPosting bool
}

// postedIncident is the body of POST /v1/events.
type postedIncident struct {
	use.Incident
	Problem problem.Code `json:"problem,omitempty"`
}

// add implements use.Config.Report.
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
			body := postedIncident{Incident: i, Problem: i.ProblemCode()}
			_, _ = call[struct{}](ctx, p.client, http.MethodPost, "/v1/events", body) // the program could do nothing about an error
		}
		cancel()
	}
}

// dequeueAll removes and returns all queued incidents. If it returns none, the goroutine must exit.
func (p *incidentPoster) dequeueAll() []use.Incident {
	p.mu.Lock()
	defer p.mu.Unlock()
	all := p.queue
	p.queue = nil
	p.isPosting = len(all) > 0
	return all
}

func (p *incidentPoster) wait() { p.posting.Wait() }
