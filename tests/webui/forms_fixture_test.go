package webui

import (
	"encoding/json"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/nodejs"
	"github.com/serialspan/serialspan/tests/wait"
)

// hostileSerial would create a file if a shell ran any part of it, and would add a key if YAML interpreted it.
const hostileSerial = `a'b"c  $(touch pwned) ` + "`touch pwned`" + `;${HOME}\n"}, allow: none} #`

// formRequest says which form the browser opens, and what it enters. Port selects the form that publishes, and
// Device the one that attaches. With neither, the browser opens the overview's help.
type formRequest struct {
	Port, Device               string
	Choice, Name, Baud, Format string
	IsPhone                    bool
	// Toggle is the label of a checkbox to click.
	Toggle string
	// Attached is the number of attachments and offers that the page must know first. It learns of them with a delay.
	Attached int
	// Await leaves the previous form open, and waits until it shows this text.
	Await string
	// Follow clicks this link in the previous form. The result's Text is then the heading of the new page.
	Follow string
}

// formResult is what a form shows. Copied has the text of each Copy button, by its label.
type formResult struct {
	Text   string
	Copied map[string]string
	Links  []string
	Outage string // what the device's page behind the form says about outages
}

// startFormBrowser starts clients/page_forms.cjs, and returns a function that fills in one form. `go test -artifacts`
// keeps the screenshots.
func startFormBrowser(t *testing.T, host *lab.Host, url string) func(formRequest) formResult {
	browser := nodejs.Command(t.Context(), t, host, nodejs.Modules(t), "page_forms.cjs", url, t.ArtifactDir())
	browser.Stderr = t.Output()
	requests, err := browser.StdinPipe()
	failOnError(t, err)
	responses, err := browser.StdoutPipe()
	failOnError(t, err)

	browser.Cancel = requests.Close // the script then closes Chromium
	browser.WaitDelay = wait.Limit
	failOnError(t, browser.Start())
	t.Cleanup(func() { _ = browser.Wait() }) // the script's failures are reported below

	results := json.NewDecoder(responses)
	return func(request formRequest) (result formResult) {
		t.Helper()
		failOnError(t, json.NewEncoder(requests).Encode(request))
		if err := results.Decode(&result); err != nil {
			t.Fatalf("fill in %+v: %v", request, err)
		}
		t.Logf("copied %q", result.Copied)
		return result
	}
}

// pasteIntoShell runs a command as it is, and fails if that creates a file.
func pasteIntoShell(t *testing.T, agent *lab.Agent, command string) string {
	t.Helper()
	bin, dir := t.TempDir(), t.TempDir()
	failOnError(t, os.Symlink(agent.Program, filepath.Join(bin, "serialspan")))
	failOnError(t, os.WriteFile(filepath.Join(bin, "sudo"), []byte("#!/bin/sh\nexec \"$@\"\n"), 0o755)) // the test is root already

	shell := agent.Host().Command(t.Context(), "sh", "-c", command)
	shell.Dir = dir
	shell.Env = []string{"PATH=" + bin + ":" + os.Getenv("PATH")}
	out, err := shell.CombinedOutput()
	if err != nil || command == "" {
		t.Fatalf("run %q: %v\n%s", command, err, out)
	}

	if files, _ := os.ReadDir(dir); len(files) > 0 {
		t.Fatalf("%q created %v", command, files)
	}
	return string(out)
}

// pasteIntoConfig replaces a section of an agent's configuration with text.
func pasteIntoConfig(t *testing.T, agent *lab.Agent, section, text string) {
	t.Helper()
	path := filepath.Join(agent.Dir, "serialspan.yaml")
	content, err := os.ReadFile(path)
	failOnError(t, err)

	var others map[string]any
	failOnError(t, yaml.Unmarshal(content, &others))
	delete(others, section)
	content, err = yaml.Marshal(others)
	failOnError(t, err)
	failOnError(t, os.WriteFile(path, fmt.Appendln(content, text), 0o600))
}

// addByIDLink gives a running agent a /dev of its own, in which a link in /dev/serial/by-id leads to tty.
func addByIDLink(t *testing.T, agent *lab.Agent, name string, tty *lab.TTY) {
	t.Helper()
	const script = `[ "$(readlink /proc/self/ns/mnt)" != "$3" ]
mount -t tmpfs tmpfs "$0"
mkdir -p "$0/pts" "$0/serial/by-id"
cp -a /dev/null /dev/urandom "$0"
ln -s pts/ptmx "$0/ptmx"
ln -s "$2" "$0/serial/by-id/$1"
mount --bind /dev/pts "$0/pts"
mount --rbind "$0" /dev`

	ownMounts, err := os.Readlink("/proc/self/ns/mnt")
	failOnError(t, err)
	args := []string{"--mount", "--target", strconv.Itoa(agent.PID), "sh", "-ec", script, t.TempDir(), name, tty.Path, ownMounts}
	if out, err := exec.CommandContext(t.Context(), "nsenter", args...).CombinedOutput(); err != nil {
		t.Fatalf("add the link: %v\n%s", err, out)
	}
}

// wantSettings waits for a device, and checks its tty and its settings, by their keys in a rule.
func wantSettings(t *testing.T, agent *lab.Agent, device string, tty *lab.TTY, want map[string]string) {
	t.Helper()
	agent.WaitDevice(device)
	ports, err := agent.Client().Ports(t.Context())
	failOnError(t, err)

	have := map[string]string{}
	for _, port := range ports {
		if port.Device == device && port.Path == tty.Path {
			for key, setting := range port.AllSettings() {
				have[key] = setting.Value
			}
		}
	}
	for key, value := range want {
		if have[key] != value {
			t.Errorf("%s at %s has %s %q, want %q", device, tty.Path, key, have[key], value)
		}
	}
}

// dialAttachment connects to an address as a form shows it, with or without tcp://.
func dialAttachment(t *testing.T, agent *lab.Agent, address string) (conn *net.TCPConn) {
	t.Helper()
	address = strings.TrimPrefix(address, "tcp://")
	to, err := netip.ParseAddrPort(address)
	failOnError(t, err)

	agent.WaitAttachment(address, client.AttachmentReady)
	failOnError(t, agent.Host().Do(func() (err error) {
		conn, err = net.DialTCP("tcp", nil, net.TCPAddrFromAddrPort(to))
		return err
	}))
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// exchangeOverTCP checks that data flows between a device and the address that a form has shown.
func exchangeOverTCP(t *testing.T, agent *lab.Agent, address string, device *lab.TTY) {
	t.Helper()
	conn := dialAttachment(t, agent, address)
	agent.WaitAttachment(conn.RemoteAddr().String(), client.AttachmentConnected)
	lab.Exchange(t, conn, device, 256)
}

// wantOffered waits until the agent offers exactly these devices to Home Assistant.
func wantOffered(t *testing.T, agent *lab.Agent, want string) {
	t.Helper()
	wait.For(t, "the ESPHome offers", func() error {
		answer, err := agent.Client().ESPHome(t.Context())
		var offered []string
		for _, d := range answer.Devices {
			if d.State == client.ESPHomeOffered {
				offered = append(offered, d.Device)
			}
		}
		if have := strings.Join(offered, " "); have != want {
			return fmt.Errorf("got %q (%v), want %q", have, err, want)
		}
		return nil
	})
}
