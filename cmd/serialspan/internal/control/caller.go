package control

import (
	"context"
	"net"
	"net/http"
	"slices"
	"sync"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh/system"
)

// Caller holds the user and groups that a process had when it connected to the socket.
type Caller struct {
	User   int   // user ID in the numbering of system.User; -1 if unknown
	Groups []int // primary and supplementary groups; empty on Windows
}

// IsPrivileged reports whether the caller is root, an elevated administrator, or the agent's own user. Other
// callers may only use devices, and change their own attachments.
func (c Caller) IsPrivileged() bool { return c.isPrivilegedFor(system.User()) }

// isPrivilegedFor reports whether the caller is root or agentUser. Two unknown users do not count as the
// same user.
func (c Caller) isPrivilegedFor(agentUser int) bool {
	return c.User == 0 || (c.User == agentUser && c.User != system.UnknownUser)
}

func (c Caller) isInGroup(group int) bool { return slices.Contains(c.Groups, group) }

// callerKey is the key of a func() Caller in a context.
type callerKey struct{}

// withCaller adds the Caller to the context of all requests on a connection. The Caller is looked up
// during the first request, because Windows does not provide it earlier.
func withCaller(ctx context.Context, conn net.Conn) context.Context {
	return context.WithValue(ctx, callerKey{}, sync.OnceValue(func() Caller { return callerOn(conn) }))
}

// CallerOf returns the sender of the request that ctx belongs to.
func CallerOf(ctx context.Context) Caller {
	if caller, ok := ctx.Value(callerKey{}).(func() Caller); ok {
		return caller()
	}
	return Caller{User: system.UnknownUser}
}

// onlyKnown refuses every request of an unknown caller.
func onlyKnown(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if CallerOf(r.Context()).User == system.UnknownUser {
			refuse(w, client.Errorf(client.Refused, "connect as a user of this host, not anonymously", "contact the agent: it cannot identify your user"))
			return
		}
		next.ServeHTTP(w, r)
	})
}
