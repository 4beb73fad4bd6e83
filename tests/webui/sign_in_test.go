package webui

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/nodejs"
	"github.com/serialspan/serialspan/tests/wait"
)

// signInLink matches a link that "serialspan ui" prints. Its group is the code.
var signInLink = regexp.MustCompile(`http://\S+/#code=([0-9a-f]{32})`)

func failOnError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// runUI returns the output of "serialspan ui", as soon as the agent serves the web UI.
func runUI(t *testing.T, agent *lab.Agent) (out string) {
	t.Helper()
	wait.For(t, "the web UI", func() (err error) {
		out, err = agent.Run("ui")
		return err
	})
	return out
}

// TestPageSignInLink opens the links of "serialspan ui" in a real browser. The scenarios are in
// clients/page_sign_in.cjs, which prints the name of a step below whenever it needs one.
func TestPageSignInLink(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	lab.NeedTools(t, "node", "npm", "chromium")
	const token = "0123456789abcdef-admin"
	host, tokenFile := lab.NewNetwork(t, "shed").Host("shed"), filepath.Join(t.TempDir(), "token")
	failOnError(t, os.WriteFile(tokenFile, []byte(token), 0o600))

	rule := lab.Settings{"name": "board", "match": lab.Settings{"path": lab.NewTTY(t).Path}}
	agent := lab.StartAgent(t, host, "shed", lab.NewSecret(t), lab.Settings{"devices": lab.Settings{"rules": []lab.Settings{rule}}})
	agent.WaitDevice("board")

	browser := nodejs.Command(t.Context(), t, host, nodejs.Modules(t), "page_sign_in.cjs", token, t.ArtifactDir())
	browser.Stderr = t.Output()
	requests, err := browser.StdoutPipe()
	failOnError(t, err)
	responses, err := browser.StdinPipe()
	failOnError(t, err)
	failOnError(t, browser.Start())
	defer func() {
		responses.Close()
		failOnError(t, browser.Wait())
	}()

	waitForSessions := func(want int) {
		wait.Until(t, fmt.Sprint(want, " sessions"), func() bool {
			sessions, err := agent.Client().Sessions(t.Context())
			return err == nil && len(sessions) == want
		})
	}
	steps := map[string]func(){
		"link":             func() { fmt.Fprint(responses, signInLink.FindString(runUI(t, agent))) },
		"device is in use": func() { waitForSessions(2) },
		"device is free":   func() { waitForSessions(0) },
		"restart": func() {
			agent.Stop()
			agent.Start()
			runUI(t, agent)
		},
		"set admin token": func() {
			agent.Stop()
			agent = lab.StartAgent(t, host, "shed", lab.NewSecret(t), lab.Settings{"http": lab.Settings{"admin_token_file": tokenFile}})
			runUI(t, agent)
		},
	}
	for lines := bufio.NewScanner(requests); lines.Scan(); {
		steps[lines.Text()]()
		fmt.Fprintln(responses)
	}
}

func TestUIAddresses(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	host := lab.NewNetwork(t, "shed").Host("shed")
	lan := regexp.QuoteMeta(host.Addr.String())

	for _, test := range []struct {
		http       lab.Settings
		want, lack string // regular expressions
	}{
		{lab.Settings{}, `ssh -o ExitOnForwardFailure=yes -L 127.0.0.1:19646:127.0.0.1:9646 \S+\n  http://127.0.0.1:19646/#code=`, `//localhost|http\.`},
		{lab.Settings{"listen": "127.0.0.2:81"}, `(?s)http://127.0.0.2:81/#code=.*19646:127.0.0.2:81 `, `:9646`},
		{lab.Settings{"listen": ":81", "token_file": "token"}, `(?s)http://` + lan + `:81/#code=.*http.token_file`, `ssh|\[::\]|0\.0\.0\.0`},
		{lab.Settings{"listen": host.Addr.String() + ":81", "proxies": []string{"192.0.2.1"}}, `(?s)` + lan + `:81/#code=.*http.proxies`, `ssh|127\.0`},
	} {
		agent := lab.StartAgent(t, host, "shed", lab.NewSecret(t), lab.Settings{"http": test.http})
		out := runUI(t, agent)
		agent.Stop()

		t.Log(out)
		if !regexp.MustCompile(test.want).MatchString(out) || regexp.MustCompile(test.lack).MatchString(out) {
			t.Fatalf("with %v, ui printed %q, want a match for %q and none for %q", test.http, out, test.want, test.lack)
		}
		if code := signInLink.FindStringSubmatch(out)[1]; strings.Contains(agent.Log(), code) {
			t.Errorf("the agent's log contains the code %s", code)
		}
	}
}

// A link to a port that the agent does not hold would give its code to another program.
func TestUIWithoutPort(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	host := lab.NewNetwork(t, "shed").Host("shed")
	var other net.Listener
	failOnError(t, host.Do(func() (err error) {
		other, err = net.Listen("tcp4", "127.0.0.1:9646")
		return err
	}))
	defer other.Close()

	for why, keys := range map[string]lab.Settings{"address already in use": {}, "http.listen is off": {"listen": "off"}} {
		agent := lab.StartAgent(t, host, "shed", lab.NewSecret(t), lab.Settings{"http": keys})
		wait.Until(t, "ui to report: "+why, func() bool {
			out, err := agent.Run("ui")
			if out != "" || err == nil {
				t.Fatalf("ui printed %q and returned %v, want only an error", out, err)
			}
			t.Log(err)
			return strings.Contains(err.Error(), why)
		})
		agent.Stop()
	}
}

// Another user gets only the address, with or without access to the control socket.
func TestUIOtherUser(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	const nobody = 65534
	agent := lab.StartAgent(t, lab.NewNetwork(t, "shed").Host("shed"), "shed", lab.NewSecret(t), lab.Settings{"control": lab.Settings{"group": "4711"}})
	runUI(t, agent)

	program, config := filepath.Join(agent.Dir, "serialspan"), filepath.Join(agent.Dir, "serialspan.yaml")
	failOnError(t, exec.CommandContext(t.Context(), "install", agent.Program, program).Run())
	failOnError(t, os.Chmod(agent.Dir, 0o755))
	failOnError(t, os.Chmod(config, 0o644))

	for _, group := range []uint32{4711, nobody} {
		var notes strings.Builder
		cmd := exec.CommandContext(t.Context(), program, "ui", "--config", config)
		cmd.Dir, cmd.Stderr = agent.Dir, &notes
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: group}}
		out, err := cmd.Output()

		if want := "the web UI is at:\n\n  http://127.0.0.1:9646/\n"; err != nil || string(out) != want {
			t.Errorf("group %d: ui printed %q and %q (%v), want %q", group, out, &notes, err, want)
		}
		if want := group == nobody; strings.Contains(notes.String(), "from the configuration") != want {
			t.Errorf("group %d: got the notes %q, want one about the configuration: %v", group, &notes, want)
		}
	}
}

// The Home Assistant app's loopback server accepts neither a code nor the token that it buys.
func TestUIAppLoopback(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	const ingress, loopback = "172.30.32.1:9646", "127.0.0.1:9646"
	host, options := lab.NewNetwork(t, "home").Host("home"), filepath.Join(t.TempDir(), "options.json")
	host.IP("address add 172.30.32.1 dev lo")
	failOnError(t, os.WriteFile(options, []byte("{}"), 0o600))
	app := lab.StartAgentWith(t, lab.AgentOptions{Host: host, Env: []string{"SERIALSPAN_OPTIONS=" + options}}, "home", lab.NewSecret(t),
		lab.Settings{"http": lab.Settings{"listen": ingress, "proxies": []string{"172.30.32.1"}}})

	signIn := func(address, secret string, want int) (body string) {
		t.Helper()
		var conn net.Conn
		wait.For(t, address, func() error {
			return host.Do(func() (err error) {
				conn, err = net.Dial("tcp4", address)
				return err
			})
		})
		defer conn.Close()

		fmt.Fprintf(conn, "POST /admin/sign-in HTTP/1.1\r\nHost: %s\r\nSerialspan-Admin-Token: %s\r\n\r\n", address, secret)
		response, err := http.ReadResponse(bufio.NewReader(conn), nil)
		failOnError(t, err)
		defer response.Body.Close()
		text, err := io.ReadAll(response.Body)
		if err != nil || response.StatusCode != want {
			t.Fatalf("sign in at %s: got %d %q (%v), want %d", address, response.StatusCode, text, err, want)
		}
		return string(text)
	}

	code := signInLink.FindStringSubmatch(runUI(t, app))[1]
	signIn(loopback, code, http.StatusForbidden)
	token := regexp.MustCompile(`[0-9a-f]{32}`).FindString(signIn(ingress, code, http.StatusOK))
	signIn(ingress, token, http.StatusNoContent)
	signIn(loopback, token, http.StatusForbidden)
}
