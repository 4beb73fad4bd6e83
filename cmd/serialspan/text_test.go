package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/control/controltest"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/process/logging"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/registry"
	"github.com/serialspan/serialspan/registry/naming"
)

// oddText contains characters that are special to terminals, shells and YAML.
const oddText = "a\x1b[2J\u009b2J\x7f\u202e\u2028\r\nFORGED: '$(id)' \"#\\ \U000e0041z"

// wantOnlyText checks that oddText appears in the output in escaped form, without non-printable characters or an
// injected line.
func wantOnlyText(t *testing.T, what, text string) {
	t.Helper()
	for line := range strings.SplitSeq(text, "\n") {
		if strings.ContainsFunc(line, func(r rune) bool { return !unicode.IsGraphic(r) }) || strings.HasPrefix(strings.TrimPrefix(line, "serialspan: "), "FORGED") {
			t.Errorf("%s printed the unescaped line %q", what, line)
		}
	}
	if !strings.Contains(text, "FORGED") {
		t.Errorf("%s does not show the text: %q", what, text)
	}
}

// oddAgent reports a problem that contains oddText.
type oddAgent struct{ *controltest.Agent }

func (a oddAgent) Status() client.Status {
	status := a.Agent.Status()
	status.Problems = []string{oddText + ": " + oddText + "; " + oddText}
	status.ProblemDetails = []client.Problem{{Object: oddText, Cause: oddText, Summary: oddText + ": " + oddText, Next: oddText}}
	return status
}

func TestOutputIsEscaped(t *testing.T) {
	agent := oddAgent{&controltest.Agent{Serial: []client.SerialPort{
		{Candidate: profile.Candidate{Path: "/dev/" + oddText, Product: oddText}, Why: oddText, Next: oddText, Rule: oddText},
	}}}
	agent.AddDevice(client.Device{Node: "garage", NodeID: controltest.ID(2), Device: registry.Device{
		Name: "stick", Kind: oddText, Product: oddText, Detail: oddText, Labels: map[string]string{"zone": oddText}, Hardware: registry.Hardware{Serial: oddText},
	}})

	socket, dir := serve(t, agent), filepath.Join(t.TempDir(), oddText)
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	wrong, ser2net := filepath.Join(dir, "wrong.yaml"), filepath.Join(dir, "ser2net.conf")
	if err := errors.Join(os.WriteFile(wrong, fmt.Appendf(nil, "%q: 1\n", oddText), 0o600), os.WriteFile(ser2net, []byte("2000:raw:0:/dev/ttyNONE0:9600\n"), 0o600)); err != nil {
		t.Fatal(err)
	}

	for _, args := range [][]string{
		{"status"}, {"status", "--json"}, {"devices"}, {"devices", "--json"}, {"ports"}, {"resolve", "stick"},
		{"attach", "stick", "--pty", dir + "/link"}, {"attachments"}, {"attachments", "--json"}, {"detach", dir + "/link"},
		{"resolve", oddText}, {"ping", oddText}, {"publish", oddText}, {"esphome", oddText}, {oddText}, {"status", "--" + oddText},
		{"init", "--dir", dir}, {"init", "--dir", dir}, {"agent", "--config", wrong}, {"import", ser2net}, {"import", dir + "/none"},
		{"import", ser2net, "--write", "--config", dir + "/serialspan.yaml"},
	} {
		r := command(t, "", append(args, "--socket", socket)...)
		wantOnlyText(t, fmt.Sprintf("%q", args), r.out+r.err)
	}

	var answer client.DevicesAnswer
	if err := json.Unmarshal([]byte(command(t, "", "devices", "--json", "--socket", socket).out), &answer); err != nil || answer.Devices[0].Product != oddText {
		t.Errorf("--json changes the text: %+v, %v", answer, err)
	}
}

func TestTextInLog(t *testing.T) {
	for _, format := range []string{"text", "json"} {
		var out buffer
		log, err := logging.New(&out, configs.Log{Level: "info", Format: format}, new(slog.LevelVar))
		if err != nil {
			t.Fatal(err)
		}
		log.Warn(oddText, "path", oddText, "device", "a\x7f", "err", errors.New(oddText))
		wantOnlyText(t, format, out.String())
	}
}

// A generated rule survives a round trip through the configuration loader, whatever characters the stick's serial
// number contains.
func TestTextInYAML(t *testing.T) {
	file := filepath.Join(t.TempDir(), "serialspan.yaml")
	for _, serial := range []string{oddText, "\u0085\ufeff\u00a0", "null", "*a", "}, name: b"} {
		rule := profile.Choice{Match: profile.Match{VID: "0403", Serial: serial}}.Rule()
		if err := os.WriteFile(file, []byte("devices:\n  rules:\n    "+naming.Printable(rule)+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		if config, err := configs.Load(file); err != nil || config.Devices.Rules[0].Match.Serial != serial {
			t.Errorf("%s is read as %+v, %v; want the serial number %q", rule, config.Devices.Rules, err, serial)
		}
	}
}
