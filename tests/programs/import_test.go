package programs

import (
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestImport checks that after `serialspan import`, ser2net's clients still reach their device on the same port,
// and that the device is published under a name.
func TestImport(t *testing.T) {
	t.Parallel()
	lab.NeedTools(t, "ser2net")
	stick, dir := lab.NewTTY(t), t.TempDir()
	free, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	address := free.Addr().String()
	_ = free.Close()
	_, port, _ := net.SplitHostPort(address)

	was := filepath.Join(dir, "ser2net.yaml")
	text := fmt.Sprintf("%%YAML 1.1\n---\ndefine: &hello port \\p\\r\\n\nconnection: &boiler\n    accepter: tcp,127.0.0.1,%s\n    enable: on\n"+
		"    options:\n      kickolduser: true\n    connector: serialdev,\n              %s,\n              115200n81,local\n", port, stick.Path)
	if err := os.WriteFile(was, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}

	// ask connects as a client does and sends bytes both ways.
	ask := func(who string) {
		t.Helper()
		var conn net.Conn
		wait.For(t, who+" to listen", func() (err error) {
			conn, err = net.Dial("tcp", address)
			return err
		})
		defer conn.Close()

		// Send a byte first to make sure the port is open. Earlier output from the device would be lost.
		if _, err := conn.Write([]byte{'?'}); err != nil {
			t.Fatal(err)
		}
		if _, err := io.ReadFull(stick, make([]byte, 1)); err != nil {
			t.Fatal(err)
		}
		lab.Exchange(t, conn, stick, 256*80)
	}

	ser2net := exec.CommandContext(t.Context(), "ser2net", "-n", "-c", was)
	if err := ser2net.Start(); err != nil {
		t.Fatal(err)
	}
	ask("ser2net")
	if err := ser2net.Process.Signal(unix.SIGTERM); err != nil {
		t.Fatal(err)
	}
	_ = ser2net.Wait() // ser2net keeps the device open until it exits

	program, config := lab.Program(t), filepath.Join(dir, "s", "serialspan.yaml")
	run := func(args ...string) string {
		t.Helper()
		out, err := exec.CommandContext(t.Context(), program, args...).CombinedOutput()
		if err != nil {
			t.Fatalf("serialspan %v: %v\n%s", args, err, out)
		}
		return string(out)
	}
	run("init", "--dir", filepath.Dir(config), "--name", "cellar")
	run("--config", config, "import", "--write", was)

	socket := filepath.Join(dir, "agent.sock")
	lab.Run(t, nil, program, "--config", config, "--socket", socket, "agent", "--set", "mesh.listen=127.0.0.1:0", "--set", "mesh.lan=false")
	ask("the agent")
	if out := run("--socket", socket, "devices"); !strings.Contains(out, "cellar-boiler") {
		t.Errorf("devices does not list cellar-boiler:\n%s", out)
	}
}
