package control_test

import (
	"context"
	"errors"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/control"
)

func TestSocketMode(t *testing.T) {
	socket := serve(t, newAgent())
	info, err := os.Stat(socket)
	if err != nil || info.Mode() != fs.ModeSocket|0o660 {
		t.Errorf("stat the socket: got %v, %v; want a socket with mode 0660", info.Mode(), err)
	}
	info, err = os.Stat(filepath.Dir(socket))
	want := fs.FileMode(0o700)
	if os.Geteuid() == 0 {
		want = 0o755
	}
	if err != nil || info.Mode().Perm() != want {
		t.Errorf("stat the directory: got %v, %v; want %v", info.Mode(), err, want)
	}
}

func TestSocketModeAndGroup(t *testing.T) {
	socket := filepath.Join(t.TempDir(), "run", "agent.sock")
	run(t, control.Config{Agent: newAgent(), Socket: socket, Mode: 0o606, Group: strconv.Itoa(os.Getegid())})
	info, err := os.Stat(socket)
	if err != nil || info.Mode().Perm() != 0o606 {
		t.Errorf("stat the socket: got %v, %v; want mode 0606", info.Mode(), err)
	}

	if os.Geteuid() == 0 {
		socket := filepath.Join(t.TempDir(), "agent.sock")
		run(t, control.Config{Agent: newAgent(), Socket: socket, Group: "12345"})
		info, err := os.Stat(socket)
		if err != nil || info.Sys().(*syscall.Stat_t).Gid != 12345 {
			t.Errorf("stat the socket: got %+v, %v; want group 12345", info.Sys(), err)
		}
	}

	err = control.Run(context.Background(), control.Config{Agent: newAgent(), Socket: filepath.Join(t.TempDir(), "s"), Group: "no-such-group"})
	if err == nil || !strings.Contains(err.Error(), `group "no-such-group" does not exist; create it, or set control.group to a different group`) {
		t.Errorf("Run with an unknown group returned %v, want advice about control.group", err)
	}
}

func TestSocketGone(t *testing.T) {
	socket := filepath.Join(t.TempDir(), "agent.sock")
	stop := run(t, control.Config{Agent: newAgent(), Socket: socket})
	if err := stop(); err != nil {
		t.Error(err)
	}
	if entries, _ := os.ReadDir(filepath.Dir(socket)); len(entries) != 0 {
		t.Errorf("left behind: %v", entries)
	}
	_, err := client.New(client.Config{Socket: socket}).Status(t.Context())
	if !errors.Is(err, client.ErrNoAgent) || err.Error() != "no agent at "+socket+`: start it with "serialspan agent"` {
		t.Errorf("Status returned %v, want ErrNoAgent with advice to start the agent", err)
	}
}

func TestStaleSocketReplaced(t *testing.T) {
	socket := filepath.Join(t.TempDir(), "agent.sock")
	dead, err := net.ListenUnix("unix", &net.UnixAddr{Name: socket, Net: "unix"})
	if err != nil {
		t.Fatal(err)
	}
	dead.SetUnlinkOnClose(false)
	dead.Close()
	c := client.New(client.Config{Socket: socket})
	if _, err := c.Status(t.Context()); !errors.Is(err, client.ErrNoAgent) {
		t.Errorf("Status with a stale socket returned %v, want ErrNoAgent", err)
	}
	run(t, control.Config{Agent: newAgent(), Socket: socket})
	if _, err := c.Status(t.Context()); err != nil {
		t.Error(err)
	}
}

// The socket works at a path longer than the kernel's limit of 107 bytes, which $TMPDIR or a home directory can
// exceed.
func TestLongSocketPath(t *testing.T) {
	dir := t.TempDir()
	for range 4 {
		dir = filepath.Join(dir, strings.Repeat("x", 100))
	}
	socket := filepath.Join(dir, "agent.sock")
	c := client.New(client.Config{Socket: socket})
	if _, err := c.Status(t.Context()); !errors.Is(err, client.ErrNoAgent) {
		t.Errorf("Status without an agent returned %v, want ErrNoAgent", err)
	}
	run(t, control.Config{Agent: newAgent(), Socket: socket})
	if _, err := c.Status(t.Context()); err != nil {
		t.Error(err)
	}
	err := control.Run(context.Background(), control.Config{Agent: newAgent(), Socket: socket})
	if err == nil || !strings.Contains(err.Error(), "another agent is listening on it") {
		t.Errorf("a second server returned %v, want an error about the running agent", err)
	}
}

func TestSocketRefused(t *testing.T) {
	live := serve(t, newAgent())
	file := filepath.Join(t.TempDir(), "agent.sock")
	if err := os.WriteFile(file, []byte("mine"), 0o644); err != nil {
		t.Fatal(err)
	}
	for socket, want := range map[string]string{live: "another agent is listening on it", file: "is not a socket"} {
		err := control.Run(context.Background(), control.Config{Agent: newAgent(), Socket: socket})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Run on %s returned %v, want %q", socket, err, want)
		}
	}
	if data, err := os.ReadFile(file); err != nil || string(data) != "mine" {
		t.Errorf("read the existing file: got %q, %v; want it unchanged", data, err)
	}
	if _, err := client.New(client.Config{Socket: live}).Status(t.Context()); err != nil {
		t.Errorf("status of the running agent: %v", err)
	}
}

func TestSocketDirOfOthers(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root to make a directory of another user")
	}
	dir := filepath.Join(t.TempDir(), "run")
	if err := errors.Join(os.Mkdir(dir, 0o777), os.Chown(dir, 12345, 12345)); err != nil {
		t.Fatal(err)
	}
	err := control.Run(context.Background(), control.Config{Agent: newAgent(), Socket: filepath.Join(dir, "agent.sock")})
	if err == nil || !strings.Contains(err.Error(), "belongs to user 12345") {
		t.Errorf("Run returned %v, want an error that names the directory's owner", err)
	}
}
