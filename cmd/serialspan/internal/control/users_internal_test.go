package control

import (
	"net/http"
	"net/http/httptest"
	"os"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/session"
)

// The programs of two users send the same session ID. The owner must see different IDs, or one user could resume or
// replace the other's session.
func TestSessionIDDependsOnUser(t *testing.T) {
	s := newServer(Config{SessionKey: []byte("key")})
	idOf := func(user int) session.ID {
		p := programStream{server: s, caller: Caller{User: user}}
		return p.ownerSessionID(session.ID{1})
	}

	first := idOf(1000)
	if again := idOf(1000); again != first {
		t.Errorf("the same user's second stream has the ID %v, want %v", again, first)
	}
	if other := idOf(1001); other == first {
		t.Errorf("both users have the ID %v, want different IDs", first)
	}
}

// obedientAgent grants every invitation and restart, and records that it was called.
type obedientAgent struct {
	Agent
	wasCalled bool
}

func (a *obedientAgent) Invite() (client.Invitation, error) {
	a.wasCalled = true
	return client.Invitation{}, nil
}

func (a *obedientAgent) Restart() error {
	a.wasCalled = true
	return nil
}

// Only root and the agent's user may restart the agent, or create an invitation, which gives access to the cluster
// secret. The request of any other user must not reach the agent.
func TestInviteAndRestartNeedPrivileges(t *testing.T) {
	statusByUser := map[int]int{0: http.StatusOK, os.Geteuid(): http.StatusOK, os.Geteuid() + 4711: http.StatusForbidden}
	for _, path := range []string{"/v1/invite", "/v1/restart"} {
		for user, want := range statusByUser {
			agent := new(obedientAgent)
			request := httptest.NewRequestWithContext(as(t.Context(), user), http.MethodPost, path, nil)
			response := httptest.NewRecorder()

			newServer(Config{Agent: agent}).handler(t.Context()).ServeHTTP(response, request)

			wantsCall := want == http.StatusOK
			if response.Code != want || agent.wasCalled != wantsCall {
				t.Errorf("POST %s as user %d: status %d, agent called: %v; want %d and %v", path, user, response.Code, agent.wasCalled, want, wantsCall)
			}
		}
	}
}
