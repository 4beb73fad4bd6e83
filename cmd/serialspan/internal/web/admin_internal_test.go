package web

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// A wrong admin token is rejected after a one-second delay, while the correct token is accepted immediately.
func TestAdminAccepts(t *testing.T) {
	const token = "0123456789abcdef"
	synctest.Test(t, func(t *testing.T) {
		on := newAdmin(&Config{AdminToken: token, ControlSocket: "unused"})

		for _, test := range []struct {
			name  string
			admin *admin
			token string
			want  bool
			delay time.Duration
		}{
			{"empty", on, "", false, time.Second},
			{"a prefix", on, token[:15], false, time.Second},
			{"right", on, token, true, 0},
			{"off", newAdmin(&Config{ControlSocket: "unused"}), "", false, 0},
			{"no control socket", newAdmin(&Config{AdminToken: token}), token, false, 0},
		} {
			start := time.Now()
			if have := test.admin.accepts(t.Context(), test.token); have != test.want || time.Since(start) != test.delay {
				t.Errorf("%s: accepts returned %v after %v, want %v after %v", test.name, have, time.Since(start), test.want, test.delay)
			}
		}
	})
}

func FuzzRepairRequest(f *testing.F) {
	f.Add(`{"device": "lock", "hardware": {"vid": "0403"}}`)
	f.Add(`{"node": "shed"}`)
	f.Fuzz(func(t *testing.T, body string) {
		want, response := http.StatusBadRequest, httptest.NewRecorder()
		serveRepair(func(context.Context, repairTarget) (repairResult, error) {
			want = http.StatusOK
			return repairResult{}, nil
		})(response, httptest.NewRequest(http.MethodPost, "/", strings.NewReader(body)))
		if response.Code != want {
			t.Errorf("status %d, want %d", response.Code, want)
		}
	})
}
