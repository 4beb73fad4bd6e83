package main

import (
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/settings"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
)

// markedKey is a valid esphome.key.
const markedKey = "M4rkEdS3cret+Qz7Wx9/Lp2Vb6Nn8Hh5Jj1Tt0Yy3UE="

// wantHidden fails the test if output contains ten consecutive bytes of the secret.
func wantHidden(t *testing.T, input, secret, output string) {
	t.Helper()
	for at := range len(secret) - 10 {
		if strings.Contains(output, secret[at:at+10]) {
			t.Errorf("%s\nshows its secret in:\n%s", input, output)
			return
		}
	}
}

// configOutputs writes a configuration file, and returns the output of `config check` and `config show`. The agent
// uses the same error texts in its log and status.
func configOutputs(t *testing.T, file, text string, args ...string) string {
	t.Helper()
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	var all string
	for _, verb := range [][]string{{"check"}, {"show"}} {
		r := command(t, "", append(append([]string{"config", "--config", file}, verb...), args...)...)
		all += r.out + r.err
	}
	return all
}

// A secret must stay hidden in all output, even with a typo in its key, in the surrounding YAML or in the secret
// itself.
func TestSecretsWithTypos(t *testing.T) {
	dir := t.TempDir()
	file, socket := filepath.Join(dir, "c.yaml"), serve(t, newAgentWithDevices())
	short := strings.TrimSuffix(markedKey, "=")
	values := []string{markedKey, short, short[1:] + "=", short[:20] + " " + short[20:], short[:20] + "\n    " + short[20:], short[:9] + "-!" + short[9:30], "*" + short[:12]}

	for _, form := range []string{
		"esphome:\n  key: %s\n", "esphome:\n  key:%s\n", "esphome:\n  key:%s\n  mdns: false\n", "esphome:\n  key = %s\n", "esphome:\n  key: \"%s\n", "esphome:\n  key:\n    %s\n",
		"esphome:\n  kye: %s\n", "esphome:\n  Key: '%s'\n", "esphome:\n  keys: [%s]\n", "esphome:\n  encryption:\n    key: %s\n", "esphome:\nkey: %s\n",
		"esphome: {key: %s}\n", "esphome: {key:%s}\n", "esphome: {ky:%s, mdns: false}\n", "esphome: key:%s\n", "esphome: \"{key: %s\"\n", "esphome.key: %s\n", "esphom:\n  key: %s\n",
		"esphome:\n  assist: zwave\n    key:%s\n", "esphome:\n  devices: [a, key=%s]\n", "esphome:\n  key: {%s}\n", "# key: %s\n",
		"cluster: {secret:%s}\n", "cluster:\n  secert=%s\n", "http: {token:%s}\n", "http:\n  pasword %s\n", "devices: {rules: [{connect: 'tcp://me:%s@gateway:23'}]}\n",
	} {
		for i, value := range values {
			if strings.ContainsAny(value, " \n") && strings.ContainsAny(form, "#@") || i == len(values)-1 && strings.Contains(form, "pasword") {
				continue // these cannot be recognised as the value of a key
			}
			text := fmt.Sprintf(form, value)
			shown, _ := configs.HideSecrets(text)
			wantHidden(t, text, markedKey, configOutputs(t, file, text)+shown)
		}
	}

	for _, value := range values {
		for _, form := range []string{"esphome.key=%s", "esphome.key:%s", "esphome.kye=%s", "esphome=key:%s"} {
			wantHidden(t, form, markedKey, configOutputs(t, file, "", "--set", fmt.Sprintf(form, value)))
		}
		t.Setenv("SERIALSPAN_ESPHOME_KEY", value)
		wantHidden(t, "the variable", markedKey, configOutputs(t, file, ""))
	}
	t.Setenv("SERIALSPAN_ESPHOME_KEY", "")

	// Simulate the log of an older agent, which printed the secret.
	t.Setenv("PATH", dir)
	if err := os.WriteFile(filepath.Join(dir, "journalctl"), []byte("#!/bin/sh\necho 'have \""+short[:30]+"\"'\n"), 0o700); err != nil {
		t.Fatal(err)
	}

	text, report := "esphome:\n  kye:"+short+"\n", filepath.Join(dir, "report.tar.gz")
	all := configOutputs(t, file, text)
	for _, args := range [][]string{{"agent"}, {"doctor"}, {"doctor", "--json"}, {"bugreport", report}} {
		r := command(t, "", append(args, "--config", file, "--socket", socket)...)
		all += r.out + r.err
	}

	files := unpack(t, report)
	if wantHidden(t, text, markedKey, all+fmt.Sprint(files)); files["log.txt"] != "have \"(secret)\"\n" || !strings.Contains(all, "c.yaml:2: esphome: expected a mapping") {
		t.Errorf("the report's log is %q, want the secret redacted and the syntax error reported; output:\n%s", files["log.txt"], all)
	}
}

// filesWith returns one YAML document for each configuration key in type t, with that key set to value.
func filesWith(t reflect.Type, value string) (all []string) {
	switch t.Kind() {
	case reflect.Slice:
		if t.Elem().Kind() == reflect.Struct {
			return filesWith(t.Elem(), value) // a single item is accepted in place of a list
		}
	case reflect.Map:
		all = append(all, "{a: "+value+"}")
	case reflect.Struct:
		for field := range t.Fields() {
			if key := field.Tag.Get("mapstructure"); key != "" && key != "-" {
				for _, below := range filesWith(field.Type, value) {
					all = append(all, "{"+key+": "+below+"}")
				}
			}
		}
	}
	return append(all, value)
}

// A secret that is accidentally pasted into any configuration key never appears in the output.
func TestSecretInEachKey(t *testing.T) {
	secret, err := identity.NewSecret()
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "c.yaml")
	whole := secret.Text()
	for value, hidden := range map[string]string{whole[:40] + whole[41:]: whole, markedKey: markedKey} {
		for _, text := range filesWith(reflect.TypeFor[configs.Config](), value) {
			wantHidden(t, text, hidden, configOutputs(t, file, text))
		}
	}
}

// A secret in the wrong key produces a note instead of an error, because version 0.2.0 accepted these files.
func TestMisplacedSecretStopsNoAgent(t *testing.T) {
	secret, err := identity.NewSecret()
	if err != nil {
		t.Fatal(err)
	}

	file := filepath.Join(t.TempDir(), "c.yaml")
	for form, value := range map[string]string{
		"cluster: {join: [server, %s]}": secret.Text(), "node: {state_dir: %s}": secret.Text(), "http: {token_file: %s}": markedKey,
		"http: {hosts: %s}": markedKey, "control: {link_dirs: /%s}": secret.Text(), "devices: {rules: {match: {serial: %s}}}": markedKey,
		"devices: {rules: {match: {path: /%s}}}": secret.Text(), "attachments: {device: %s, pty: /tmp/a}": markedKey,
		"attachments: {device: a, pty: /%s}": secret.Text(), "attachments: {device: a, pty: {link: /tmp/a, group: %s}}": markedKey,
	} {
		if err := os.WriteFile(file, fmt.Appendf(nil, form, value), 0o600); err != nil {
			t.Fatal(err)
		}
		config, err := configs.Load(file)
		if err != nil {
			t.Errorf("load %s: %v", form, err)
			continue
		}

		notes := settings.Notes(config)
		if wantHidden(t, form, value, fmt.Sprint(notes, config.Cluster, config.HTTP)); len(notes) != 1 || notes[0].Code != problem.NoteMisplacedSecret {
			t.Errorf("%s: the notes are %v, want one about a misplaced secret", form, notes)
		}
		if strings.Contains(form, "serial") && config.Devices.Rules[0].Match.Serial != value {
			t.Errorf("the rule's match is %+v, want its serial number unchanged", config.Devices.Rules[0].Match)
		}
	}
}
