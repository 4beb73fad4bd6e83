package webui

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/daemons"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/nodejs"
)

// passwordScript stands in for login, which would need an account. It starts a shell in its own directory.
const passwordScript = `#!/bin/sh
stty -echo; printf 'Password: '; read password; stty echo; echo
[ "$password" = raspberry ] && cd "${0%/*}" || exit
exec env HOME="$PWD" LC_ALL=C.UTF-8 HISTFILE= PS1='\[\e[32m\]pi@garage\[\e[0m\]$ ' bash --norc -i
`

// subPathServer serves plain HTTP, on the port that StartNginx waits for.
const subPathServer = `server {
	listen 127.0.0.1:443;
	location /sub/path/ {
		proxy_pass http://127.0.0.1:9646/;
		proxy_http_version 1.1;
		proxy_set_header Upgrade $http_upgrade;
		proxy_set_header Connection $http_connection;
	}
}`

// TestPageTerminal logs in to another host's serial console in a real browser. The scenarios are in
// clients/page_terminal.cjs. `go test -artifacts` keeps the screenshots.
func TestPageTerminal(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	lab.NeedTools(t, "node", "npm", "chromium", "nginx", "agetty", "vim", "top")

	t.Run("direct", func(t *testing.T) { testTerminal(t, "http://127.0.0.1:9646/", "xterm-256color") })
	t.Run("proxy", func(t *testing.T) { testTerminal(t, "http://127.0.0.1:443/sub/path/", "vt220") })
}

func testTerminal(t *testing.T, url, term string) {
	const token = "0123456789abcdef-admin"
	home := t.TempDir()
	for name, text := range map[string]string{"token": token, "login": passwordScript} {
		if err := os.WriteFile(filepath.Join(home, name), []byte(text), 0o700); err != nil {
			t.Fatal(err)
		}
	}

	network, secret, adapter := lab.NewNetwork(t, "garage", "server"), lab.NewSecret(t), lab.NewTTY(t)
	garage := lab.StartAgent(t, network.Host("garage"), "garage", secret, nil)
	garage.MustRun("publish", adapter.Path, "--name", "console", "--line", "115200n81")
	server := lab.StartAgent(t, network.Host("server"), "server", secret, lab.Settings{
		"cluster": lab.Settings{"join": []string{garage.Host().Addr.String()}},
		"http":    lab.Settings{"admin_token_file": filepath.Join(home, "token")},
	})
	server.WaitDevice("console")
	daemons.StartNginx(t, server.Host(), subPathServer)

	var restore func()
	runSteps(t, nodejs.Command(t.Context(), t, server.Host(), nodejs.Modules(t), "page_terminal.cjs", url, token, home, t.ArtifactDir()),
		map[string]func(){
			"boot":    func() { startGetty(t, adapter, filepath.Join(home, "login"), term) },
			"cut":     func() { restore = network.Cut(t, garage.Host(), lab.Drop) },
			"restore": func() { restore() },
		})
}

// startGetty runs agetty at the other end of an adapter's cable.
func startGetty(t *testing.T, adapter *lab.TTY, login, term string) {
	console := lab.NewTTY(t)
	go io.Copy(console, adapter)
	go io.Copy(adapter, console)

	// agetty writes login records, so it gets empty directories for them.
	const script = `mount -t tmpfs none /run && mount -t tmpfs none /var/log && exec agetty -8 -L -l "$0" "..$1" 115200 "$2"`
	getty := exec.Command("unshare", "--mount", "sh", "-c", script, login, console.Path, term)
	getty.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := getty.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = getty.Process.Kill()
		_ = getty.Wait()
	})
}

// runSteps runs a script that prints the name of a step whenever it needs the test to act, and then waits for a line.
func runSteps(t *testing.T, script *exec.Cmd, steps map[string]func()) {
	script.Stderr = t.Output()
	requests, _ := script.StdoutPipe() // Start fails too if there are no descriptors left
	responses, _ := script.StdinPipe()
	if err := script.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() {
		responses.Close()
		if err := script.Wait(); err != nil {
			t.Errorf("the browser's script failed: %v", err)
		}
	}()

	for lines := bufio.NewScanner(requests); lines.Scan(); {
		steps[lines.Text()]()
		fmt.Fprintln(responses)
	}
}
