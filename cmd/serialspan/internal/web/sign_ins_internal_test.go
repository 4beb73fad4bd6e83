package web

import (
	"encoding/hex"
	"encoding/json"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/control/controltest"
)

// signInFixture calls the routes of a server that has a read token, but no admin token.
type signInFixture struct {
	*SignIns
	t         *testing.T
	handler   http.Handler
	readToken string // sent with each request
}

func newSignInFixture(t *testing.T, signIns *SignIns) *signInFixture {
	config := &Config{Agent: &controltest.Agent{}, Token: monitorMetricsToken, ControlSocket: "unused", SignIns: signIns}
	admin := newAdmin(config)
	handler := config.guard(config.pages(newLive(config.Agent), admin, &monitors{admin: admin}))

	f := &signInFixture{SignIns: signIns, t: t, handler: handler, readToken: config.Token}
	f.restart()
	return f
}

func (f *signInFixture) restart() { f.reset(netip.MustParseAddrPort("127.0.0.1:9646")) }

func (f *signInFixture) code() string {
	f.t.Helper()
	code, ok := f.NewCode()
	if !ok {
		f.t.Fatal("NewCode failed, want a code")
	}
	return code
}

// want sends secret to a route such as "GET /monitor", checks the status, and returns the body.
func (f *signInFixture) want(route, secret string, status int) []byte {
	f.t.Helper()
	method, path, _ := strings.Cut(route, " ")
	request, response := httptest.NewRequest(method, "http://127.0.0.1"+path, nil), httptest.NewRecorder()
	request.Header.Set(adminHeader, secret)
	request.SetBasicAuth("", f.readToken)

	f.handler.ServeHTTP(response, request)
	if cookie := response.Header().Get("Set-Cookie"); response.Code != status || cookie != "" {
		f.t.Fatalf("%s with %q: got %d %q and the cookie %q, want %d and no cookie", route, secret, response.Code, response.Body, cookie, status)
	}
	return response.Body.Bytes()
}

func (f *signInFixture) signIn(code string) (token string) {
	f.t.Helper()
	var response struct{ Token string }
	if err := json.Unmarshal(f.want("POST /admin/sign-in", code, http.StatusOK), &response); err != nil {
		f.t.Fatal(err)
	}
	if bits, err := hex.DecodeString(response.Token); err != nil || len(bits) != 16 || response.Token == code {
		f.t.Fatalf("the code %q bought the token %q, want 128 new bits", code, response.Token)
	}
	return response.Token
}

// wantNoRights checks that every route that needs a token refuses secret.
func (f *signInFixture) wantNoRights(secret string) {
	f.t.Helper()
	for _, route := range []string{"sign-out", "host-report", "accept", "accept-board", "remove-node", "replug"} {
		f.want("POST /admin/"+route, secret, http.StatusForbidden)
	}
}

// wantRefused checks that secret is neither a code nor a token.
func (f *signInFixture) wantRefused(secret string) {
	f.t.Helper()
	f.want("POST /admin/sign-in", secret, http.StatusForbidden)
	f.wantNoRights(secret)
}

func TestSignInCode(t *testing.T) {
	for name, test := range map[string]func(f *signInFixture, code string){
		"works once": func(f *signInFixture, code string) {
			token := f.signIn(code)
			f.wantRefused(code)
			f.want("POST /admin/sign-in", token, http.StatusNoContent) // a token buys no new token
			f.want("POST /admin/replug", token, http.StatusBadRequest) // it has reached the handler, without a body
		},
		"expires after five minutes": func(f *signInFixture, code string) {
			late := f.code()
			time.Sleep(5*time.Minute - time.Nanosecond)
			f.signIn(code)
			time.Sleep(time.Nanosecond)
			f.wantRefused(late)
		},
		"survives wrong guesses": func(f *signInFixture, code string) {
			for _, guess := range []string{newSecret(), code[:31], code + "0", monitorMetricsToken} {
				f.wantRefused(guess)
			}
			f.signIn(code)
		},
		"is not a token": func(f *signInFixture, code string) {
			f.signIn(f.code())
			f.wantNoRights(code)
		},
		"ends with a restart": func(f *signInFixture, code string) {
			f.restart()
			f.wantRefused(code)
		},
		"does not replace the read token": func(f *signInFixture, code string) {
			token := f.signIn(f.code())
			for _, f.readToken = range []string{"", code, token} {
				f.want("POST /admin/sign-in", code, http.StatusUnauthorized)
				f.want("POST /admin/replug", token, http.StatusUnauthorized)
				f.want("GET /monitor", token, http.StatusUnauthorized)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newSignInFixture(t, new(SignIns))
				test(f, f.code())
			})
		})
	}
}

func TestSignInNeverAcceptsEmptyToken(t *testing.T) {
	inMonitorFixture(t, func(w *monitorFixture) { w.admin.token = "" }, func(t *testing.T, w *monitorFixture) {
		f := newSignInFixture(t, w.admin.signIns)
		wantReadOnly := func() {
			t.Helper()
			f.wantRefused("")
			f.want("GET /monitor", "", http.StatusForbidden)
		}

		wantReadOnly()
		code := f.code()
		wantReadOnly()

		token := f.signIn(code)
		f.wantRefused("")
		for _, wrong := range []string{"", code, f.code()} {
			w.connect().ask(tabRequest{Token: wrong, Device: w.key()}, "ended", "")
		}
		w.connect().ask(tabRequest{Token: token, Device: w.key()}, "watching")

		f.want("POST /admin/sign-out", token, http.StatusNoContent)
		wantReadOnly()
	})
}

// Each revocation closes the token's stream and releases its device. A stream with the admin token continues.
func TestSignInRevocation(t *testing.T) {
	for name, revoke := range map[string]func(f *signInFixture, token string){
		"sign out": func(f *signInFixture, token string) {
			other := f.signIn(f.code())
			f.want("POST /admin/sign-out", token, http.StatusNoContent)
			f.want("POST /admin/sign-in", other, http.StatusNoContent)
		},
		"restart":  func(f *signInFixture, _ string) { f.restart() },
		"12 hours": func(*signInFixture, string) { time.Sleep(time.Second) },
	} {
		t.Run(name, func(t *testing.T) {
			var f *signInFixture
			var token string
			signInEarly := func(w *monitorFixture) { // before the owner starts, whose timers make 12 hours expensive
				f = newSignInFixture(w.t, w.admin.signIns)
				token = f.signIn(f.code())
				time.Sleep(12*time.Hour - time.Second)
			}

			inMonitorFixture(t, signInEarly, func(t *testing.T, w *monitorFixture) {
				other, tab := w.watch(), w.connect()
				tab.ask(tabRequest{Token: token, Device: w.key()}, "watching")
				tab.ask(tabRequest{Op: "open"}, "opened", "done")
				w.want("", 3)

				revoke(f, token)
				time.Sleep(stateInterval) // the sender checks this often whether to close its port
				w.want("", 1)
				if tab.err == nil {
					t.Error("the stream is still open, want it closed")
				}
				f.wantRefused(token)
				other.ask(tabRequest{Op: "open"}, "opened", "done")
			})
		})
	}
}

func TestSignInNeedsThePort(t *testing.T) {
	var signIns SignIns
	if code, ok := signIns.NewCode(); ok {
		t.Errorf("got the code %q before the port was bound, want none", code)
	}

	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	listener = signIns.enableFor(listener)
	earlier, ok := signIns.NewCode()
	if address, _ := signIns.Address(); !ok || address.String() != listener.Addr().String() {
		t.Errorf("got the code %q and the address %v, want a code and %v", earlier, address, listener.Addr())
	}

	listener.Close()
	if code, ok := signIns.NewCode(); ok {
		t.Errorf("got the code %q after the port was closed, want none", code)
	}
	if token, ok := signIns.redeem(earlier); ok {
		t.Errorf("got the token %q after the port was closed, want none", token)
	}
}
