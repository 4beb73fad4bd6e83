package web

import (
	"context"
	"net/http"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/chans"
)

const (
	// adminHeader carries the admin token. Browsers never add it by themselves, so no CSRF token is needed.
	adminHeader = "Serialspan-Admin-Token"
	// wrongTokenDelay slows down guessing. There is no lockout, since all users of a proxy share one address.
	wrongTokenDelay = time.Second
)

// admin guards everything that needs the admin token.
type admin struct {
	token   string         // empty if sign-in is off
	control *client.Client // has the agent's own rights, so use it only after checking the token with accepts
}

func newAdmin(config *Config) *admin {
	if config.ControlSocket == "" { // without a path, a client would search for a socket, and might find another agent's
		return &admin{}
	}
	return &admin{token: config.AdminToken, control: client.New(client.Config{Socket: config.ControlSocket})}
}

func (a *admin) isOn() bool { return a.token != "" }

// accepts reports whether token is the admin token. For a wrong one it blocks for wrongTokenDelay,
// or until ctx is done. If sign-in is off, it accepts nothing.
func (a *admin) accepts(ctx context.Context, token string) bool {
	if !a.isOn() {
		return false
	}
	if isSameToken(token, a.token) {
		return true
	}
	chans.Sleep(ctx, wrongTokenDelay)
	return false
}

// only refuses requests that lack the admin token.
func (a *admin) only(serve http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		switch {
		case a.accepts(r.Context(), r.Header.Get(adminHeader)):
			serve(w, r)
		case a.isOn():
			http.Error(w, "wrong admin token", http.StatusForbidden)
		default:
			http.Error(w, "sign-in is disabled on this host; set http.admin_token_file to enable it", http.StatusForbidden)
		}
	}
}

// signIn lets the form check a token. The server keeps no session: every request carries the token.
func signIn(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusNoContent) }
