package web_test

import (
	"context"
	"fmt"
	"net/http"
	"net/netip"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/control/controltest"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/web"
	"github.com/serialspan/serialspan/registry"
)

const tokenHeader = "Serialspan-Admin-Token"

// setupPage is a web UI with the setup buttons, and the token of a sign-in by code.
type setupPage struct {
	*repairAgent
	address, token string
}

func serveSetup(t *testing.T, config web.Config) setupPage {
	p := setupPage{repairAgent: &repairAgent{}}
	config.AdminToken = repairToken
	config.SignIns = new(web.SignIns)
	config.Setup = &web.Setup{
		HasAdmins: func() bool { return true },
		Invited:   func() uint64 { return 1 },
		IsDenied:  func(_ context.Context, spec client.AttachmentSpec) bool { return spec.Device == "far" },
		Plan: func(client.AttachmentSpec) (string, client.Attachment, error) {
			return "127.0.0.1:6639", client.Attachment{}, nil
		},
		Attach: func(_ context.Context, spec client.AttachmentSpec) (client.Attachment, error) {
			p.record(fmt.Sprintf("%s %s at %s %t %s", spec.Kind(), spec.Device, spec.Where(), spec.ReadOnly, spec.Busy))
			return client.Attachment{}, nil
		},
	}
	p.address = p.serve(t, config)

	code, _ := config.SignIns.NewCode()
	_, text := postAdmin(t.Context(), p.address, "sign-in", "", http.Header{tokenHeader: {code}, "Authorization": {"Bearer " + config.Token}})
	if p.token = regexp.MustCompile(`[0-9a-f]{32}`).FindString(text); p.token == "" {
		t.Fatalf("sign-in returned %q, want a token", text)
	}
	return p
}

func TestSetupNeedsCode(t *testing.T) {
	const readToken = "0123456789abcdef"
	bodies := map[string]string{
		"invite": "{}", "attach": repairBody(2, `, "use": "tcp"`),
		"detach": `{"id": "esphome:garage-zwave", "device": "garage-zwave"}`, "esphome-key": `{"device": "garage-zwave"}`,
	}
	var requests sync.WaitGroup // run in parallel, because each rejection takes a second
	defer requests.Wait()

	for name, config := range map[string]web.Config{
		"loopback": {}, "read token": {Token: readToken},
		"ingress": {IsApp: true, LogCode: func(string) {}, Proxies: []netip.Addr{netip.MustParseAddr("127.0.0.1")}},
	} {
		p := serveSetup(t, config)
		for caller, header := range map[string]http.Header{
			"no sign-in": {}, "the read token": {tokenHeader: {readToken}}, "the admin token": {tokenHeader: {repairToken}},
			"another site": {tokenHeader: {p.token}, "Sec-Fetch-Site": {"cross-site"}}, "another port": {tokenHeader: {p.token}, "Sec-Fetch-Site": {"same-site"}},
		} {
			header.Set("Authorization", "Bearer "+readToken)
			for route, body := range bodies {
				requests.Go(func() {
					if status, text := postAdmin(t.Context(), p.address, route, body, header.Clone()); status != http.StatusForbidden || p.record() != "" {
						t.Errorf("%s, %s with %s: got %d %s and the calls %q, want 403 and no calls", name, route, caller, status, text, p.record())
					}
				})
			}
		}
	}
}

func TestSetupRequests(t *testing.T) {
	app := web.Config{IsApp: true, LogCode: func(string) {}}
	use := func(kind string) string { return repairBody(2, `, "use": "`+kind+`"`) }
	for _, test := range []struct {
		name                            string
		config                          web.Config
		route, body, wantDone, wantText string
	}{
		{"TCP", web.Config{}, "attach", use("tcp"), "tcp lock at 127.0.0.1:0 false , event", "attached"},
		{"DSMR in the app", app, "attach", use("dsmr"), "tcp lock at 172.30.32.1:0 true share, event", "attached"},
		{"a chosen address", web.Config{}, "attach", repairBody(2, `, "use": "tcp", "tcp": ":22", "query": "old"`), "tcp lock at 127.0.0.1:0 false , event", ""},
		{"the shown address", web.Config{}, "attach", repairBody(2, `, "use": "tcp", "where": "127.0.0.1:6639"`), "tcp lock at 127.0.0.1:0 false , event", ""},
		{"an outdated address", web.Config{}, "attach", repairBody(2, `, "use": "tcp", "where": "127.0.0.1:6638"`), "", "no longer available"},
		{"not allowed", web.Config{}, "attach", repairBody(8, `, "use": "tcp", "device": "far", "hardware": {"serial": ""}`), "", "does not allow"},
		{"a namesake", web.Config{}, "attach", use("tcp"), "tcp lock@" + controltest.ID(2).String() + " at 127.0.0.1:0 false , event", ""},
		{"ESPHome", web.Config{}, "attach", use("esphome"), "/v1/esphome lock, event", "not offered yet"},
		{"a PTY in the app", app, "attach", use("pty"), "", "not a possible use"},
		{"no bus", web.Config{}, "attach", use("modbus"), "", "not a possible use"},
		{"a socket", web.Config{}, "attach", use("unix"), "", "not a possible use"},
		{"a swapped stick", web.Config{}, "attach", repairBody(2, `, "use": "tcp", "hardware": {"serial": "B2"}`), "", "has changed"},
		{"an option", app, "detach", `{"id": "esphome:garage-zwave", "device": "garage-zwave"}`, "", "option esphome_devices"},
		{"another device", web.Config{}, "detach", `{"id": "esphome:garage-zwave", "device": "lock"}`, "", "has changed"},
		{"admins", web.Config{}, "invite", "{}", "/v1/invite, event", "cluster.admins"},
		{"web_admin off", web.Config{IsApp: true}, "invite", "{}", "", "not found"},
		{"key", web.Config{}, "esphome-key", `{"device": "garage-zwave"}`, "", "esphome://192.0.2.5:6060?key="},
	} {
		p := serveSetup(t, test.config)
		if test.name == "a namesake" {
			p.AddDevice(client.Device{Device: registry.Device{Name: "lock"}, NodeID: controltest.ID(3)})
		}
		_, text := postAdmin(t.Context(), p.address, test.route, test.body, http.Header{tokenHeader: {p.token}})
		if done := p.record(); done != test.wantDone || !strings.Contains(text, test.wantText) {
			t.Errorf("%s, %s: got %s and the calls %q, want the text %q and the calls %q", test.route, test.name, text, done, test.wantText, test.wantDone)
		}
	}
}
