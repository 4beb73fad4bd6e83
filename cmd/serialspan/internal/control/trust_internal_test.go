package control

import (
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
)

// refusing implements only AcceptBoard, which takes no input. All other requests in the test are rejected as
// malformed before they reach the agent.
type refusing struct{ Agent }

func (refusing) AcceptBoard() (bool, error) { return false, client.Invalid }

// Only root and the agent's own user may change cluster membership, accept replaced sticks, publish ports or query
// other hosts.
func TestPrivilegedRoutes(t *testing.T) {
	for uid, allowed := range map[int]bool{0: true, os.Geteuid(): true, os.Geteuid() + 4711: false, -1: false} {
		server := newServer(Config{Agent: refusing{}}).handler(t.Context())
		for _, request := range []string{"POST /v1/secret/rotate", "POST /v1/nodes/remove", "POST /v1/nodes/preview-removal", "POST /v1/accept", "POST /v1/board/accept", "POST /v1/separate", "POST /v1/ports", "DELETE /v1/ports", "GET /v1/nodes/report"} {
			method, path, _ := strings.Cut(request, " ")
			r := httptest.NewRequestWithContext(as(t.Context(), uid), method, path, strings.NewReader("nonsense"))
			w := httptest.NewRecorder()
			server.ServeHTTP(w, r)
			if refused := w.Code == http.StatusForbidden; refused == allowed || allowed && w.Code != http.StatusBadRequest {
				t.Errorf("user %d, %s: got %d %s; want 400 if allowed and 403 otherwise (allowed=%v)", uid, request, w.Code, w.Body, allowed)
			}
		}
	}
}
