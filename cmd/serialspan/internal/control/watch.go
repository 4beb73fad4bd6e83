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
	// watchPause is the least time between two answers, so that many changes at once make one
	// answer.
	watchPause = 100 * time.Millisecond
	// watchPoll is how often it looks for changes without a signal: byte counts, and states of
	// attachments.
	watchPoll = time.Second
)

// watch writes the value of get after each change, as one JSON object per line, until the client
// goes or the server stops. It skips nil.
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
			return // the types of the API can be encoded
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

// withoutVolatile returns an answer without the fields that change all the time, such as ages.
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
		if n.Metered && n.State == client.NodeAlive && n.Heard != nil { // its state is as old as that
			nodes[i].Heard = new(client.Seconds(time.Duration(*n.Heard).Truncate(time.Minute)))
		}
		if skew := nodes[i].Skew; skew != nil { // small differences are errors of measurement
			nodes[i].Skew = new(client.Seconds(time.Duration(*skew).Round(time.Second)))
		}
	}
	return nodes
}
