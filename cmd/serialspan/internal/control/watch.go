package control

import (
	"bytes"
	"encoding/json"
	"net/http"
	"slices"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/chans"
)

const (
	// watchPause is the minimum time between two responses, so that a burst of changes causes one response.
	watchPause = 100 * time.Millisecond
	// watchPoll is how often watch polls for changes that have no signal, such as byte counts and the
	// states of attachments.
	watchPoll = time.Second
)

// watch writes the result of get after each change, as one JSON object per line, until the client
// disconnects or the server stops. It skips nil results.
func (s *server) watch(w http.ResponseWriter, r *http.Request, get func() any) {
	changes, stop := s.config.Agent.Watch()
	defer stop()
	poll := time.Tick(watchPoll)
	flush := http.NewResponseController(w).Flush
	w.Header().Set("Content-Type", "application/x-ndjson")

	var written []byte
	for {
		value := get()
		now, err := json.Marshal(withoutVolatile(value))
		if err != nil {
			return // cannot happen: all API types can be encoded
		}

		if value != nil && !bytes.Equal(now, written) {
			line, err := json.Marshal(value)
			if err != nil {
				return
			}
			if _, err := w.Write(append(line, '\n')); err != nil || flush() != nil {
				return
			}
			written = now
		}

		if !chans.Sleep(r.Context(), watchPause) {
			return
		}
		select {
		case <-r.Context().Done():
			return
		case <-changes:
		case <-poll:
		}
	}
}

// withoutVolatile returns a copy of a response without the fields that change constantly, such as ages.
func withoutVolatile(value any) any {
	switch v := value.(type) {
	case client.StatusAnswer:
		v.Uptime = 0
		v.Nodes = withoutVolatileNodes(v.Nodes)
		for i := range v.Nodes {
			v.Nodes[i].RTT = 0
		}
		return v
	case client.NodesAnswer:
		v.Nodes = withoutVolatileNodes(v.Nodes)
		return v
	case client.AttachmentsAnswer:
		v.Attachments = slices.Clone(v.Attachments)
		for i := range v.Attachments {
			v.Attachments[i].Since = 0
			v.Attachments[i].RTT = 0
		}
		return v
	case client.SessionsAnswer:
		v.Sessions = slices.Clone(v.Sessions)
		for i := range v.Sessions {
			v.Sessions[i].Since = 0
			v.Sessions[i].RTT = 0
		}
		return v
	}
	return value
}

func withoutVolatileNodes(nodes []client.Node) []client.Node {
	nodes = slices.Clone(nodes)
	for i, n := range nodes {
		nodes[i].Heard = nil
		nodes[i].Lost = client.Loss{}
		if n.Metered && n.State == client.NodeAlive && n.Heard != nil { // keep whole minutes: they show how old a metered member's state is
			nodes[i].Heard = new(client.Seconds(time.Duration(*n.Heard).Truncate(time.Minute)))
		}
		if skew := nodes[i].Skew; skew != nil { // small differences are measurement errors
			nodes[i].Skew = new(client.Seconds(time.Duration(*skew).Round(time.Second)))
		}
	}
	return nodes
}
