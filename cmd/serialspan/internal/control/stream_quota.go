package control

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/mesh/system"
)

const (
	// maxStreams is the limit of session streams per user. An open port has one stream, and briefly two
	// after its connection breaks.
	maxStreams = 256
	// maxPrivilegedStreams replaces maxStreams for a privileged caller.
	maxPrivilegedStreams = 1024
	// refusalMemory is how long a refusal stays a problem. The refused program may exit, which frees its streams.
	refusalMemory = time.Minute
)

// streamLimit returns how many session streams a user may have, and the next step for a user who needs more.
func streamLimit(who Caller) (limit int, next string) {
	const closeSome = "close some of them (\"serialspan sessions\" lists them)"
	if who.IsPrivileged() {
		return maxPrivilegedStreams, closeSome + ", or spread the programs over several agents"
	}
	return maxStreams, fmt.Sprintf("%s, or run the program as %s, whose limit is %d", closeSome, system.Admin, maxPrivilegedStreams)
}

// streamQuota limits the session streams of each user. The zero value is ready.
type streamQuota struct {
	mu    sync.Mutex
	users map[int]*userStreams
}

// userStreams is one user's share of a streamQuota.
type userStreams struct {
	open      int
	refusedAt time.Time // zero if no stream was refused
}

// acquire counts one more stream. It returns false if the user has already reached the limit.
func (q *streamQuota) acquire(who Caller) bool {
	q.mu.Lock()
	defer q.mu.Unlock()

	if q.users == nil {
		q.users = map[int]*userStreams{}
	}
	streams := q.users[who.User]
	if streams == nil {
		streams = new(userStreams)
		q.users[who.User] = streams
	}

	if limit, _ := streamLimit(who); streams.open >= limit {
		streams.refusedAt = time.Now()
		return false
	}
	streams.open++
	return true
}

func (q *streamQuota) release(who Caller) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.users[who.User].open--
}

// problems lists the users who are at their limit, or were refused recently. It also forgets idle users.
func (q *streamQuota) problems() (all []problem.Problem) {
	q.mu.Lock()
	defer q.mu.Unlock()

	for _, user := range slices.Sorted(maps.Keys(q.users)) {
		streams := q.users[user]
		limit, next := streamLimit(Caller{User: user})
		wasRefused := !streams.refusedAt.IsZero() && time.Since(streams.refusedAt) < refusalMemory

		switch {
		case wasRefused || streams.open >= limit:
			all = append(all, problem.Problem{
				Code: problem.AgentStreamLimit, Object: fmt.Sprint("user ", user), Next: next,
				Cause: fmt.Sprintf("its programs have reached the limit of %d open ports and monitors, beyond which opens are refused", limit),
			})
		case streams.open == 0:
			delete(q.users, user)
		}
	}
	return all
}
