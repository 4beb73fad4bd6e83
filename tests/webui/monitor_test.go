package webui

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/nodejs"
	"github.com/serialspan/serialspan/tests/wait"
)

// loginScript asks for a password as getty and login do, without needing an account, and starts a real shell.
const loginScript = `#!/bin/sh
until [ "$user:$password" = pi:raspberry ]; do
	printf 'garage login: '; read user
	[ -n "$user" ] || continue
	stty -echo; printf 'Password: '; read password; stty echo; echo
done
exec env TERM=xterm HISTFILE= PS1='\[\e[32m\]pi@garage\[\e[0m\]$ ' bash --norc -i
`

// TestPageMonitor uses another host's devices from the serial monitor in a real browser. The scenarios are in
// clients/page_monitor.cjs, which prints the name of a step below whenever it needs a device or a program to act.
// `go test -artifacts` keeps the screenshots.
func TestPageMonitor(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	lab.NeedTools(t, "node", "npm", "chromium", "socat")
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}

	const token = "0123456789abcdef-admin"
	modules, dir := nodejs.Modules(t), t.TempDir()
	must(os.WriteFile(filepath.Join(dir, "token"), []byte(token), 0o600))
	must(os.WriteFile(filepath.Join(dir, "login"), []byte(loginScript), 0o600))
	network, secret := lab.NewNetwork(t, "garage", "server"), lab.NewSecret(t)
	lab.Run(t, network.Host("garage"), "socat", "PTY,rawer,link="+dir+"/shell", "EXEC:sh "+dir+"/login,pty,setsid,ctty,stderr")

	zwave, board, logger, shared := lab.NewTTY(t), lab.NewTTY(t), lab.NewTTY(t), lab.NewTTY(t)
	rule := func(name, path string, keys lab.Settings) lab.Settings {
		keys["name"], keys["match"], keys["line"] = name, lab.Settings{"path": path}, "115200n81"
		return keys
	}
	garage := lab.StartAgent(t, network.Host("garage"), "garage", secret, lab.Settings{"devices": lab.Settings{"rules": []lab.Settings{
		rule("shell", dir+"/shell", lab.Settings{"history": "1MB"}),
		rule("zwave", zwave.Path, lab.Settings{"kind": "zwave"}),
		rule("board", board.Path, lab.Settings{}),
		rule("logger", logger.Path, lab.Settings{}),
		rule("shared", shared.Path, lab.Settings{"busy": "share"}),
		rule("bus", lab.NewModbusBus(t, 115200).Path, lab.Settings{"protocol": "modbus"}),
		rule("readable", lab.NewTTY(t).Path, lab.Settings{"allow": "none", "allow_read": "all"}),
		rule("private", lab.NewTTY(t).Path, lab.Settings{"allow": "none"}),
	}}})
	server := lab.StartAgent(t, network.Host("server"), "server", secret, lab.Settings{
		"cluster": lab.Settings{"join": []string{garage.Host().Addr.String()}},
		"http":    lab.Settings{"admin_token_file": filepath.Join(dir, "token")},
	})

	server.WaitDevice("shell")
	programs := map[string]*client.Port{}
	for _, device := range []string{"zwave", "logger", "shared", "bus"} {
		server.WaitDevice(device)
		port, err := server.Client().OpenPort(t.Context(), device, client.PortOptions{})
		must(err)
		defer port.Close()
		programs[device] = port
	}

	expect := func(from io.Reader, want string) {
		t.Helper()
		got, done := make([]byte, len(want)), make(chan error, 1)
		go func() {
			_, err := io.ReadFull(from, got)
			done <- err
		}()
		if err := wait.Receive(t, "the data", done); err != nil || string(got) != want {
			t.Fatalf("got %.80q, want %.80q: %v", got, want, err)
		}
	}
	pass := func(from io.Writer, to io.Reader, data string) {
		t.Helper()
		go io.WriteString(from, data)
		expect(to, data)
	}
	hasNoSession := func(kind client.Kind) bool {
		sessions, err := garage.Client().Sessions(t.Context())
		must(err)
		for _, s := range sessions {
			if s.Kind == kind {
				return false
			}
		}
		return true
	}

	var mend func()
	steps := map[string]func(){
		"nobody watches": func() { wait.Until(t, "no monitor", func() bool { return hasNoSession("monitor") }) },
		"nobody sends":   func() { wait.Until(t, "no sending tab", func() bool { return hasNoSession("browser") }) },
		"zwave traffic": func() {
			for range 100 {
				pass(programs["zwave"], zwave, "\x01\x03\x00\x15\xe9")
				pass(zwave, programs["zwave"], "\x06")
			}
		},
		"modbus traffic": func() { io.WriteString(programs["bus"], "\x01\x03\x00\x00\x00\x01\x84\x0a") },
		"markup": func() {
			io.WriteString(board, "<img src=x onerror=alert(1)>\r\n\x1b]0;title\a\x1b[2J\u202e\rtypo\b \be \xc3")
		},
		"rest of character": func() { io.WriteString(board, "\xa4 \x1b[3") },
		"rest of colour":    func() { io.WriteString(board, "1mred\x1b[0m") },
		"board speaks":      func() { io.WriteString(board, "back") },
		"board got hex":     func() { expect(board, "\x00\xff\x10") },
		"shared got line":   func() { expect(shared, "hello\r") },
		"cut":               func() { mend = network.Cut(t, garage.Host(), lab.Drop) },
		"mend":              func() { mend(); server.WaitDevice("board") },
		"board got no old input": func() {
			must(board.SetDeadline(time.Now().Add(wait.Limit)))
			got, err := bufio.NewReader(board).ReadString('!')
			if got != "after!" && got != "in flight\rafter!" {
				t.Errorf("the board received %q, %v; want after!, preceded at most by the line in flight", got, err)
			}
		},
		"tick": func() { pass(logger, programs["logger"], "tick\n") },
		"flood": func() {
			var flood bytes.Buffer
			for i := 0; flood.Len() < 10e6; i++ {
				fmt.Fprintf(&flood, "line %07d of a device that never stops talking\r\n", i)
			}
			before, err := server.ResidentMemory()
			must(err)
			began := time.Now()
			pass(logger, programs["logger"], flood.String())
			after, err := server.ResidentMemory()
			must(err)
			t.Logf("10 MB took %v; the agent's memory went from %d to %d kB", time.Since(began), before/1000, after/1000)
			if after-before > 30e6 { // the flood's messages would take 65 MB
				t.Errorf("the agent's memory grew by %d bytes, want at most 30 MB", after-before)
			}
		},
		"programs lost nothing": func() {
			for device, port := range programs {
				if status := port.Status(); status.Err != nil || port.Losses().Gaps > 0 {
					t.Errorf("the session on %s has status %+v and %d gaps, want no error and no gaps", device, status, port.Losses().Gaps)
				}
			}
		},
	}

	runSteps(t, nodejs.Command(t.Context(), t, server.Host(), modules, "page_monitor.cjs", "9646", token, t.ArtifactDir()), steps)
}
