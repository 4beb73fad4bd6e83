package web

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/chans"
)

const (
	// adminHeader carries a token or a code. Browsers never add it by themselves, so no CSRF token is needed.
	adminHeader = "Serialspan-Admin-Token"
	// wrongTokenDelay slows down guessing. There is no lockout, since all users of a proxy share one address.
	wrongTokenDelay = time.Second
)

// admin guards everything that needs the admin token. A temporary token from a one-time code has more rights.
type admin struct {
	token   string // the admin token; empty if there is none
	isApp   bool
	signIns *SignIns
	control *client.Client // has the agent's own rights, so use it only after checking the token with accepts
}

func newAdmin(config *Config) *admin {
	if config.ControlSocket == "" { // without a path, a client would search for a socket, and might find another agent's
		return &admin{signIns: new(SignIns)}
	}
	return &admin{
		token: config.AdminToken, isApp: config.IsApp, signIns: cmp.Or(config.SignIns, new(SignIns)),
		control: client.New(client.Config{Socket: config.ControlSocket}),
	}
}

func (a *admin) hasAdminToken() bool { return a.token != "" }

// isOn reports whether any valid token exists.
func (a *admin) isOn() bool { return a.hasAdminToken() || a.signIns.hasTokens() }

func (a *admin) isAdminToken(token string) bool {
	return a.hasAdminToken() && isSameToken(token, a.token)
}

// accepts reports whether token is the admin token or a temporary token. For a wrong one it blocks for
// wrongTokenDelay, or until ctx is done, unless there is no token to guess.
func (a *admin) accepts(ctx context.Context, token string) bool {
	if !a.isOn() {
		return false
	}
	if _, isTemporary := a.signIns.find(token); isTemporary || a.isAdminToken(token) {
		return true
	}
	chans.Sleep(ctx, wrongTokenDelay)
	return false
}

// awaitRevocation blocks while token is valid, or until ctx is done.
func (a *admin) awaitRevocation(ctx context.Context, token string) {
	if a.isAdminToken(token) {
		<-ctx.Done()
	} else if revoked, ok := a.signIns.find(token); ok {
		chans.Wait(ctx, revoked)
	}
}

// only refuses requests that lack a valid token.
func (a *admin) only(serve http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if !a.accepts(r.Context(), r.Header.Get(adminHeader)) {
			a.refuse(w)
			return
		}
		serve(w, r)
	}
}

// onlyAfterCode refuses requests that lack a temporary token. The admin token never expires, so it must not be enough
// to give away the cluster.
func (a *admin) onlyAfterCode(serve http.HandlerFunc) http.HandlerFunc {
	return a.only(func(w http.ResponseWriter, r *http.Request) {
		if _, ok := a.signIns.find(r.Header.Get(adminHeader)); !ok {
			http.Error(w, "the admin token is not enough for this; sign in with a one-time code", http.StatusForbidden)
			return
		}
		serve(w, r)
	})
}

func (a *admin) refuse(w http.ResponseWriter) {
	why := `the code or token is wrong, used or expired; run "serialspan ui" for a new link, or set http.admin_token_file`
	switch {
	case a.control == nil:
		why = "sign-in is disabled at this address; in Home Assistant, open the app's web UI from the sidebar"
	case a.isApp && !a.hasAdminToken():
		why = "the code is wrong, used or expired; write a new one to the app's log"
	case a.hasAdminToken():
		why = "wrong admin token, or a used or expired code; sign in again"
	}
	http.Error(w, why, http.StatusForbidden)
}

// signIn exchanges a code for a temporary token. It also lets the page check a token, and then responds with 204.
func (a *admin) signIn(w http.ResponseWriter, r *http.Request) {
	secret := r.Header.Get(adminHeader)
	token, isCode := a.signIns.redeem(secret)

	switch {
	case isCode:
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(map[string]string{"token": token}) // fails only if the tab was closed
	case a.accepts(r.Context(), secret):
		w.WriteHeader(http.StatusNoContent)
	default:
		a.refuse(w)
	}
}

// signOut revokes a temporary token. The admin token stays valid.
func (a *admin) signOut(w http.ResponseWriter, r *http.Request) {
	a.signIns.revoke(digestOf(r.Header.Get(adminHeader)))
	w.WriteHeader(http.StatusNoContent)
}
