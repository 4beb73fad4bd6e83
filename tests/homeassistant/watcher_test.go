package homeassistant

import (
	"context"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/coder/websocket"
	"github.com/coder/websocket/wsjson"
)

// The states of an entity that has no value.
const unknown, unavailable = "unknown", "unavailable"

// state is a state of an entity, and when the test received it.
type state struct {
	value   string
	at      time.Time
	isFirst bool // the entity's first state in this run of Home Assistant
}

// watcher records every state of every entity, and how long Home Assistant's event loop takes to respond. Only the
// test's goroutine may call start and stop.
type watcher struct {
	api     *api
	cancel  context.CancelFunc
	workers sync.WaitGroup

	mu      sync.Mutex
	states  map[string][]state // by entity ID, oldest first
	slowest time.Duration      // the longest response time since takeSlowest
	asked   time.Time          // when the pending request was sent; zero if there is none
}

func newWatcher(a *api) *watcher {
	return &watcher{api: a, cancel: func() {}, states: map[string][]state{}}
}

func (w *watcher) start(ctx context.Context) error {
	conn, err := w.api.command(ctx, object{"type": "subscribe_entities"}, new(any))
	if err != nil {
		return err
	}
	ctx, w.cancel = context.WithCancel(ctx)
	w.workers.Go(func() { w.record(ctx, conn) })
	w.workers.Go(func() { w.probe(ctx) })
	return nil
}

func (w *watcher) stop() {
	w.cancel()
	w.workers.Wait()
}

func (w *watcher) record(ctx context.Context, conn *websocket.Conn) {
	defer func() { _ = conn.CloseNow() }()
	type fields struct {
		State *string `json:"s"` // nil if only attributes have changed
	}
	for {
		var message struct {
			Event struct {
				Added   map[string]fields `json:"a"`
				Changed map[string]struct {
					New fields `json:"+"`
				} `json:"c"`
			}
		}
		if wsjson.Read(ctx, conn, &message) != nil {
			return
		}
		for entity, added := range message.Event.Added {
			w.add(entity, added.State, true)
		}
		for entity, changed := range message.Event.Changed {
			w.add(entity, changed.New.State, false)
		}
	}
}

func (w *watcher) add(entity string, value *string, isFirst bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if value != nil {
		w.states[entity] = append(w.states[entity], state{*value, time.Now(), isFirst})
	}
}

// probe keeps sending a request that needs nothing but the event loop.
func (w *watcher) probe(ctx context.Context) {
	for sleep(ctx, pollInterval) {
		w.mu.Lock()
		w.asked = time.Now()
		w.mu.Unlock()

		_ = w.api.request(ctx, http.MethodGet, "/api/", nil, nil) // only the time matters

		w.mu.Lock()
		w.slowest = max(w.slowest, time.Since(w.asked))
		w.asked = time.Time{}
		w.mu.Unlock()
	}
}

// takeSlowest returns the longest response time since its last call. It includes a request that is still pending.
func (w *watcher) takeSlowest() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	slowest := w.slowest
	w.slowest = 0
	if !w.asked.IsZero() {
		slowest = max(slowest, time.Since(w.asked))
	}
	return slowest
}

// history returns all states of an entity so far, oldest first.
func (w *watcher) history(entity string) []state {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.states[entity])
}

// current returns the latest state of an entity.
func (w *watcher) current(entity string) string {
	w.mu.Lock()
	defer w.mu.Unlock()
	if all := w.states[entity]; len(all) > 0 {
		return all[len(all)-1].value
	}
	return unavailable
}

// sleep waits for a while, and returns false if ctx ends first.
func sleep(ctx context.Context, length time.Duration) bool {
	select {
	case <-time.After(length):
		return true
	case <-ctx.Done():
		return false
	}
}

// poll is wait.For for other goroutines than the test's. It returns check's last error once ctx has ended.
func poll(ctx context.Context, check func() error) error {
	for {
		err := check()
		if err == nil || !sleep(ctx, 50*time.Millisecond) {
			return err
		}
	}
}
