package web

import (
	"net/http"
	"net/http/httptest"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"
)

func TestCodeLogger(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var codes []string
		signIns := new(SignIns)
		signIns.reset(netip.MustParseAddrPort("127.0.0.1:9646"))
		defer signIns.reset(netip.AddrPort{})
		logger := &codeLogger{signIns: signIns, write: func(code string) { codes = append(codes, code) }}

		for _, step := range []struct {
			after       time.Duration
			contentType string
			want, codes int
		}{
			{0, "text/plain", http.StatusForbidden, 0}, // a form of another site
			{0, "application/json", http.StatusNoContent, 1},
			{codePause - time.Second, "application/json", http.StatusTooManyRequests, 1},
			{time.Second, "application/json", http.StatusNoContent, 2},
		} {
			time.Sleep(step.after)
			request, response := httptest.NewRequest(http.MethodPost, "/admin/log-code", nil), httptest.NewRecorder()
			request.Header.Set("Content-Type", step.contentType)
			logger.ServeHTTP(response, request)
			if response.Code != step.want || len(codes) != step.codes {
				t.Fatalf("%+v: got the status %d and %d codes", step, response.Code, len(codes))
			}
		}

		if _, ok := signIns.redeem(codes[0]); !ok {
			t.Error("the second code has invalidated the first")
		}
	})
}
