package programs

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/nodejs"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestModbusPrograms runs mbpoll, pymodbus and modbus-serial concurrently against two buses. One bus is a pymodbus
// unit behind a gateway, and the other a modbus-serial unit on a tty.
func TestModbusPrograms(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	lab.NeedTools(t, "mbpoll", "socat", lab.SystemPython, "node", "npm", "chromium")
	modules := nodejs.Modules(t)
	network, secret := lab.NewNetwork(t, "edge", "consumer"), lab.NewSecret(t)
	at, dir := network.Host("edge"), t.TempDir()
	wire, far := filepath.Join(dir, "wire"), filepath.Join(dir, "far")

	lab.Run(t, at, lab.SystemPython, "../clients/modbus.py", "unit", "4001")
	lab.Run(t, at, "socat", "PTY,rawer,ignoreeof,link="+far, "PTY,rawer,ignoreeof,link="+wire)
	wait.For(t, "the wire", func() error { _, err := filepath.EvalSymlinks(wire); return err })
	unit := lab.Run(t, at, "env", "NODE_PATH="+modules, "node", "../clients/modbus.cjs", "unit", far)
	wait.For(t, "both units", func() error {
		if out := unit.Output(); !strings.Contains(out, "ready") {
			return fmt.Errorf("modbus-serial says %q", out)
		}
		return at.Do(func() error {
			conn, err := net.Dial("tcp", "127.0.0.1:4001")
			if err == nil {
				_ = conn.Close()
			}
			return err
		})
	})

	patient := lab.Settings{"timeout": "20s"}
	edge := lab.StartAgent(t, at, "edge", secret, lab.Settings{"devices": lab.Settings{"publish": "listed", "rules": []lab.Settings{
		{"connect": "tcp://127.0.0.1:4001", "name": "python", "protocol": "modbus", "modbus": patient},
		{"match": lab.Settings{"path": wire}, "name": "node", "protocol": "modbus", "modbus": patient},
	}}})
	consumer := lab.StartAgent(t, network.Host("consumer"), "consumer", secret, lab.Settings{"cluster": lab.Settings{"join": []string{at.Addr.String()}}})
	consumer.WaitDevice("python")
	consumer.WaitDevice("node")

	first, second := filepath.Join(consumer.Dir, "first"), filepath.Join(consumer.Dir, "second")
	for _, args := range [][]string{
		{"python", "--modbus", "127.0.0.1:5020"}, {"python", "--tcp", "127.0.0.1:5021", "--busy", "share"}, {"python", "--pty", first},
		{"python", "--rfc2217", "127.0.0.1:5023"},
		{"node", "--modbus", "127.0.0.1:5022"}, {"node", "--pty", second},
	} {
		consumer.MustRun(append([]string{"attach", "--answer-within", "25s"}, args...)...)
	}

	monitor := lab.Run(t, nil, lab.Program(t), "monitor", "node", "--socket", consumer.Socket())
	says := func(text string) {
		t.Helper()
		wait.For(t, "the monitor to say "+text, func() error {
			if out := monitor.Output(); !strings.Contains(out, text) {
				return fmt.Errorf("it says:\n%s", out)
			}
			return nil
		})
	}
	says("line 115200n81")

	host, ctx := consumer.Host(), t.Context()
	var running sync.WaitGroup
	for want, commands := range map[string][]*exec.Cmd{
		"all right": {
			host.Command(ctx, lab.SystemPython, "../clients/modbus.py", "rtu", "5021"),
			host.Command(ctx, lab.SystemPython, "../clients/modbus.py", "tcp", "5020"),
			host.Command(ctx, lab.SystemPython, "../clients/modbus.py", "rfc2217", "5023"),
			nodejs.Command(ctx, t, host, modules, "modbus.cjs", "master", first),
		},
		"[42]: \t42": {host.Command(ctx, "mbpoll", "-m", "rtu", "-b", "115200", "-P", "none", "-0", "-1", "-o", "10", "-r", "42", second)},
		"[43]: \t43": {host.Command(ctx, "mbpoll", "-m", "tcp", "-p", "5022", "-0", "-1", "-o", "10", "-r", "43", "127.0.0.1")},
		// mbpoll sets 19200e81, which differs from the bus's settings.
		"[44]: \t44": {host.Command(ctx, lab.Program(t), "--socket", consumer.Socket(), "run", "python", "--answer-within", "25s", "--", "mbpoll", "-m", "rtu", "-0", "-1", "-o", "10", "-r", "44", "{}")},
	} {
		for _, cmd := range commands {
			running.Go(func() {
				if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), want) {
					t.Errorf("%v: %v, want %q:\n%s", cmd.Args[4:], err, want, out)
				}
			})
		}
	}
	running.Wait()

	says("consumer asks unit 1: read holding registers, 1 at 42")
	says(": values 43")
	const counts = "node unit 1: requests 2, timeouts 0, CRC errors 0, expired 0, responds in "
	if out := edge.MustRun("status", "-v"); !strings.Contains(out, counts) {
		t.Errorf("status -v lacks %q:\n%s", counts, out)
	}
	if out, err := nodejs.Command(ctx, t, host, modules, "page.cjs", "http://127.0.0.1:9646/", t.ArtifactDir(), "modbus", "CRC errors", "python").CombinedOutput(); err != nil {
		t.Errorf("the web UI: %v\n%s", err, out)
	}

	metrics := metricsAt(t, at)
	for _, want := range []string{`requests_total{device="node",unit="1"} 2`, `timeouts_total{device="python",unit="1"} 0`, `answer_seconds_count{device="node",unit="1"} 2`} {
		if !strings.Contains(metrics, "serialspan_modbus_"+want) {
			t.Errorf("the metrics lack %s:\n%s", want, metrics)
		}
	}
}

// metricsAt returns the metrics of the agent on a host.
func metricsAt(t *testing.T, host *lab.Host) string {
	t.Helper()
	var conn net.Conn
	if err := host.Do(func() (err error) { conn, err = net.Dial("tcp", "127.0.0.1:9646"); return err }); err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	fmt.Fprintf(conn, "%s /metrics HTTP/1.0\r\nHost: 127.0.0.1:9646\r\n\r\n", http.MethodGet)
	text, err := io.ReadAll(conn)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
