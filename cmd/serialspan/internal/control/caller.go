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

// Caller has the user and groups that a process had when it connected to the socket.
type Caller struct {
	User   int   // as system.User numbers them; -1: not known
	Groups []int // its group and supplementary groups; none on Windows
}

// Governs reports whether the caller is root, an elevated administrator, or the agent's own user. Other
// callers may only use devices, and change their own attachments.
func (c Caller) Governs() bool { return c.isPrivilegedFor(system.User()) }

// isPrivilegedFor is Governs for an agent of a user, who may be unknown too.
func (c Caller) isPrivilegedFor(agentUser int) bool {
	return c.User == 0 || (c.User == agentUser && c.User != system.UnknownUser)
}

func (c Caller) isInGroup(group int) bool { return slices.Contains(c.Groups, group) }

// callerKey is the key of a func() Caller in a context.
type callerKey struct{}

// withCaller adds the Caller to the context of all requests of a connection. It is found out with the first
// request, since Windows does not tell it earlier.
func withCaller(ctx context.Context, conn net.Conn) context.Context {
	return context.WithValue(ctx, callerKey{}, sync.OnceValue(func() Caller { return callerOn(conn) }))
}

// CallerOf returns who sent the request of this context.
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
