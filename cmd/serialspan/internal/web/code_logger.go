package web

import (
	"net/http"
	"sync"
	"time"
)

// codePause is the shortest time between two codes in the log. Anyone who can read the page can ask for one.
const codePause = 10 * time.Second

// codeLogger serves the button that writes a sign-in code to the log of the Home Assistant app. The response never
// contains the code. Earlier codes stay valid, so nobody can lock a user out by asking for more.
type codeLogger struct {
	signIns *SignIns
	write   func(code string)

	mu     sync.Mutex
	lastAt time.Time
}

// ServeHTTP implements http.Handler.
func (c *codeLogger) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	// Over plain HTTP, browsers do not say which site has sent a request. But another site cannot set this type.
	if r.Header.Get("Content-Type") != "application/json" {
		http.Error(w, "cross-site requests are not allowed; open the web UI directly", http.StatusForbidden)
		return
	}
	if !c.isDue() {
		http.Error(w, "a code was written a moment ago; use that one, or try again in 10 s", http.StatusTooManyRequests)
		return
	}

	code, ok := c.signIns.NewCode()
	if !ok {
		http.Error(w, "the agent is stopping; try again when it is back", http.StatusServiceUnavailable)
		return
	}
	c.write(code)
	w.WriteHeader(http.StatusNoContent)
}

// isDue reports whether a code may be written now. If so, it starts the next pause.
func (c *codeLogger) isDue() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.lastAt.IsZero() && time.Since(c.lastAt) < codePause {
		return false
	}
	c.lastAt = time.Now()
	return true
}
