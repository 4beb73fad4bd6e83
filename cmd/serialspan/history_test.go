package main

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/control/controltest"
	"github.com/serialspan/serialspan/registry"
)

// The history command prints past traffic with timestamps, and a new console starts by showing the device's past
// output.
func TestHistory(t *testing.T) {
	agent := &controltest.Agent{History: 1e6}
	agent.AddDevice(client.Device{Device: registry.Device{Name: "stick", Capabilities: []string{session.CapabilityHistory}}})
	socket := serve(t, agent)
	if r := echoed(t, socket, "stick", "PING\r\n"); r.code != 0 || r.out != "PING\r\n" {
		t.Errorf("console: got %+v, want exit 0 and the echo", r)
	}

	today := regexp.QuoteMeta(time.Now().Format("Jan _2"))
	at := `(?m)^` + today + ` \d\d:\d\d:\d\d\.\d{3} `
	r := command(t, "", "history", "stick", "--socket", socket)
	for _, want := range []string{at + `- what programs send to the device is hidden`, at + `< PING\\r\\n$`, at + `- server \(console.*\) begins$`} {
		if r.code != 0 || !regexp.MustCompile(want).MatchString(r.out) {
			t.Errorf("%s is missing: %+v", want, r)
		}
	}

	if r := command(t, "", "history", "stick", "--since", "1ns", "--socket", socket); r.code != 0 || strings.Contains(r.out, "PING") {
		t.Errorf("history --since 1ns: got %+v, want exit 0 and no traffic", r)
	}
	for ago, has := range map[time.Duration]bool{time.Hour: true, 0: false} {
		at := time.Now().Add(-ago).Format(time.RFC3339Nano)
		if r := command(t, "", "history", "stick", "--since", at, "--socket", socket); r.code != 0 || strings.Contains(r.out, "PING") != has {
			t.Errorf("history --since %s: got %+v, want exit 0 and traffic shown = %v", at, r, has)
		}
	}

	d := startConsole(t, agent)
	if !strings.HasPrefix(string(d.all), "PING\r\nconnected to") {
		t.Errorf("the console starts with %q, want the history before the banner", d.all)
	}
	d.types("\x01\x18")
	d.wantExit(0)
}

// history --text prints the device's output as plain lines, and marks gaps. The device echoes, so the test types
// that output.
func TestHistoryText(t *testing.T) {
	agent := &controltest.Agent{History: 1e6}
	d := startConsole(t, agent)
	d.types("[\x1b[32mOK\x1b[0m] 10%\b\b\b99%\r\nhalf a li")
	d.sees("half a li")
	agent.Opened()[0].Lose()
	d.sees("*** gap")
	d.types("login: ")
	d.sees("login: ")
	d.types("\x01\x18")
	d.wantExit(0)

	r := command(t, "", "history", "stick", "--text", "--socket", d.socket)
	const at = `[A-Z][a-z]{2} [ \d]\d \d\d:\d\d:\d\d\.\d{3} `
	want := "^" + at + `\[OK\] 99%\n` + at + `half a li\n` + at + `\*\*\* device unavailable.*\n` + at + `\*\*\* gap in data from the device: size unknown\n` +
		at + `\*\*\* device available\n` + at + "login:\n$"
	if r.code != 0 || !regexp.MustCompile(want).MatchString(r.out) {
		t.Errorf("history --text: got %+v, want exit 0 and a match for %q", r, want)
	}

	if r := command(t, "", "history", "stick", "--text", "--hex", "--socket", d.socket); r.code != 2 {
		t.Errorf("history --text --hex: got %+v, want exit 2", r)
	}
}

func TestHistoryThatIsNotKept(t *testing.T) {
	if r := command(t, "", "history", "stick", "--socket", serve(t, &controltest.Agent{})); r.code == 0 || !regexp.MustCompile(`history: 1MB.*serialspan publish stick --history 1MB`).MatchString(r.err) {
		t.Errorf("history: got %+v, want a failure that explains how to enable it", r)
	}
}
