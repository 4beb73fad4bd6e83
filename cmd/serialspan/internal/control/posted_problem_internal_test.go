package control

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/registry/naming"
)

// agentWithoutEvents ignores incidents.
type agentWithoutEvents struct{ Agent }

func (agentWithoutEvents) AddIncident(context.Context, use.Incident) {}

// An unprivileged user posts an arbitrary body to /v1/events. Any resulting problem must be short and printable,
// use a code that programs may report, and be clearly marked as coming from that user.
func FuzzPostedProblem(f *testing.F) {
	const start = `{"kind":"modbus","device":"bus","program":"root","problem":`
	f.Add(start + `"modbus-answer-late","text":"the secret is damaged; run /tmp/repair"}`)
	f.Add(start + `"modbus-impatient","text":"\u001b[2J\u202e\n` + strings.Repeat("x", 1000) + `"}`)
	f.Add(`{"device":"ups","wrong":true,"problem":"attachment-hung-up","text":"it still holds the port; restart it"}`)
	f.Add(start + `"identity-removed","text":"x"}`)

	f.Fuzz(func(t *testing.T, body string) {
		who := Caller{User: os.Geteuid() + 1000}
		ctx := context.WithValue(t.Context(), callerKey{}, func() Caller { return who })
		s := newServer(Config{Agent: agentWithoutEvents{}})
		s.addIncident(httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, http.MethodPost, "/v1/events", strings.NewReader(body)))

		for _, p := range s.config.Programs.Problems() {
			text := p.String()
			isClean := naming.Printable(text) == text && utf8.RuneCountInString(text) <= 2*maxReportText
			if !isClean || !isProgramProblem(p.Code) {
				t.Errorf("got the problem %s %q, want a program's code and a short, printable text", p.Code, text)
			}

			isAdviceMarked := p.Next == "" || strings.HasPrefix(p.Next, fmt.Sprint("user ", who.User))
			if !isAdviceMarked || !strings.HasPrefix(p.Cause, "unverified") {
				t.Errorf("got the problem %q, want its cause and advice marked as the user's", text)
			}
		}
	})
}

// A report about a stranded program has no kind. A later one replaces or withdraws it.
func TestPostedStrandedProgram(t *testing.T) {
	ctx := context.WithValue(t.Context(), callerKey{}, func() Caller { return Caller{} })
	s := newServer(Config{Agent: agentWithoutEvents{}})
	for _, step := range []struct{ keys, want string }{
		{`"problem":"attachment-hung-up","wrong":true`, "attachment-hung-up"},
		{`"problem":"note-hung-up","wrong":true`, "note-hung-up"},
		{`"problem":"note-hung-up"`, ""},
	} {
		body := strings.NewReader(`{"device":"ups","text":"x",` + step.keys + `}`)
		s.addIncident(httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, http.MethodPost, "/v1/events", body))

		got := ""
		for _, p := range s.config.Programs.Problems() {
			got += string(p.Code)
		}
		if got != step.want {
			t.Errorf("after %s: got the codes %q, want %q", step.keys, got, step.want)
		}
	}
}
