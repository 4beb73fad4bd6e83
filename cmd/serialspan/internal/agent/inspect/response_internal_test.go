package inspect

import (
	"crypto/rand"
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/cluster"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry/naming"
)

func TestRedact(t *testing.T) {
	t.Setenv("HTTPS_PROXY", "http://user:proxy-hunter2@proxy.test")
	secret, key := "ssp1"+strings.Repeat("hunter2", 10), strings.Repeat("hunter2", 6)+"A="

	for _, test := range []struct {
		code       problem.Code
		line, want string
	}{
		{problem.ConfigInvalid, "hunter2: hunter2; hunter2", "configuration: rejected"},
		{problem.AgentHTTP, "http: open /etc/hunter2: read-only; hunter2", "http: the web UI"},
		{problem.ModbusMisfit, "unit 1: got hunter2", "unit 1: a response"},
		{problem.JoinWebSocket, "WebSocket wss://hub.test:8443/hunter2: no response", "wss://hub.test:8443/…: no response"},
		{problem.NoteWebSocket, "WebSocket ws://hub.test?a=b,hunter2: no response", "ws://hub.test/…: no response"},
		{problem.JoinWebSocket, "proxy: rejected proxy-hunter2", "rejected (secret)"},
		{problem.RuleLostStick, "rule: lost " + secret + "; plug in " + key, "lost (secret)"},
		{problem.JoinFailed, "join: lookup " + rand.Text() + ":51821", "lookup (secret):51821"},
		{problem.NodeOffline, "host aihaxwlx5smtstmb2br7e6vnyi: offline", "aihaxwlx5smtstmb2br7e6vnyi"},
		{problem.GatewayAway, "tcp://meter.test:23: no response", "tcp://meter.test:23: no response"},
	} {
		object, text, _ := strings.Cut(test.line, ": ")
		r := response{Problems: findings([]problem.Problem{problem.New(test.code, object, text)}), Ports: []client.SerialPort{{Why: key}}}
		r.Ports[0].Hardware.Serial = secret
		r.redact()
		if data, _ := json.Marshal(r); strings.Contains(string(data), "hunter2") || !strings.Contains(r.Problems[0].Summary, test.want) {
			t.Errorf("%s: sent %s, want %q and no secret", test.code, data, test.want)
		}
	}
}

func TestAdviceNamesTheRightHost(t *testing.T) {
	for _, test := range []struct {
		code    problem.Code
		subject problem.Subject
		want    string
	}{
		{problem.NodeOffline, "", "advice from shed: check it"},
		{problem.DeviceUnusable, problem.OfDevice("pump@aihaxwlx5smtstmb2br7e6vnyi"), "advice from shed: check it"},
		{problem.DeviceUnusable, problem.OfDevice("meter"), "on shed: check it"},
		{problem.StateNotWritten, "", "on shed: check it"},
	} {
		sent, err := json.Marshal(response{Problems: findings([]problem.Problem{{Code: test.code, Subject: test.subject, Next: "check it"}})})
		var received response
		if err != nil || json.Unmarshal(sent, &received) != nil {
			t.Fatalf("cannot encode and decode %s: %v", sent, err)
		}

		if have := received.report(client.Node{Name: "shed"}).ProblemDetails[0].Next; have != test.want {
			t.Errorf("%s about %q: the advice is %q, want %q", test.code, test.subject, have, test.want)
		}
	}
}

func TestTruncate(t *testing.T) {
	for _, test := range []struct{ ports, size, want int }{{maxItems, 1, maxItems}, {maxItems + 1, 1, maxItems}, {100, 5000, 32}} {
		r := response{Problems: make([]finding, 3), Ports: slices.Repeat([]client.SerialPort{{Why: strings.Repeat("x", test.size)}}, test.ports)}
		r.truncate()
		if data, _ := json.Marshal(r); len(data) >= cluster.MaxResponse || len(r.Problems) != 3 {
			t.Errorf("%+v: got %d bytes and %d problems, want fewer than %d and 3", test, len(data), len(r.Problems), cluster.MaxResponse)
		}
		if len(r.Ports) != test.want || r.Truncated != (test.want < test.ports) {
			t.Errorf("%+v: got %d ports and truncated=%v, want %d and %v", test, len(r.Ports), r.Truncated, test.want, test.want < test.ports)
		}
	}
}

func FuzzResponse(f *testing.F) {
	f.Add(`{"problems":[null,{"code":"\u009b","summary":"\u001b[2J","next":"a\nb","actions":[{"kind":"accept-board"}],"hides":[{}]}]}`)
	f.Add(`{"ports":[` + strings.Repeat("{},", 2*maxItems) + `{}]}`)
	f.Fuzz(func(t *testing.T, data string) {
		var r response
		if json.Unmarshal([]byte(data), &r) != nil {
			return
		}

		report := r.report(client.Node{Name: "site"})
		if n := max(len(report.Ports), len(report.Problems), len(report.Notes)); n > maxItems {
			t.Errorf("a list has %d items, want at most %d", n, maxItems)
		}
		for _, p := range slices.Concat(report.ProblemDetails, report.Notes) {
			if text := string(p.Code) + p.Object + p.Cause + p.Next + p.Summary; text != naming.Printable(text) {
				t.Errorf("unescaped text: %q", text)
			}
			namesHost := p.Next == "" || strings.HasPrefix(p.Next, "on site: ") || strings.HasPrefix(p.Next, "advice from site: ")
			if len(p.Actions)+len(p.Hides) > 0 || !namesHost {
				t.Errorf("advice for the wrong host: %+v", p)
			}
		}
	})
}
