package control

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/serialspan/serialspan/mesh/system"
)

// as returns a context that identifies the caller as the given user.
func as(ctx context.Context, user int) context.Context {
	return context.WithValue(ctx, callerKey{}, func() Caller { return Caller{User: user} })
}

func TestPrivilegedCallers(t *testing.T) {
	for _, c := range []struct {
		caller, agent int
		want          bool
	}{
		{0, 0, true}, {0, 1001, true}, {1001, 1001, true},
		{1001, 0, false}, {1002, 1001, false},
		{system.UnknownUser, 0, false}, {system.UnknownUser, system.UnknownUser, false},
	} {
		if have := (Caller{User: c.caller}).isPrivilegedFor(c.agent); have != c.want {
			t.Errorf("user %d is privileged for the agent of user %d: %v, want %v", c.caller, c.agent, have, c.want)
		}
	}
}

func TestUnknownCallerHasNoRights(t *testing.T) {
	nameless, other := net.Pipe()
	defer nameless.Close()
	defer other.Close()
	for ctx, want := range map[context.Context]bool{withCaller(t.Context(), nameless): false, t.Context(): false, as(t.Context(), 1001): true} {
		isServed := false
		w := httptest.NewRecorder()
		onlyKnown(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { isServed = true })).ServeHTTP(w, httptest.NewRequestWithContext(ctx, "GET", "/v1/status", nil))
		if isServed != want || (w.Code == http.StatusOK) != want {
			t.Errorf("user %d: served=%v with status %d, want served=%v", CallerOf(ctx).User, isServed, w.Code, want)
		}
	}
}
