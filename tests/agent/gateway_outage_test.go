package agent

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/daemons"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

func writeText(t *testing.T, to io.Writer, text string) {
	t.Helper()
	if _, err := io.WriteString(to, text); err != nil {
		t.Fatal(err)
	}
}

func wantText(t *testing.T, from io.Reader, want string) {
	t.Helper()
	if got, err := wait.Read(from, len(want)); string(got) != want {
		t.Fatalf("read %.60q, %v; want %.60q", got, err, want)
	}
}

// pipeToConsole returns the command for a console with piped input.
func pipeToConsole(t *testing.T, agent *lab.Agent, device, input string) *exec.Cmd {
	console := agent.Host().Command(t.Context(), agent.Program, "console", device, "--socket", agent.Socket())
	console.Stdin = strings.NewReader(input)
	return console
}

// TestPrintBehindGateway cuts off a real ser2net for longer than the kernel would keep its connections. A printer's program
// loses nothing, even if it has exited. At another device, the command of a script that has exited never arrives. Meanwhile,
// a gateway on a different host keeps closing its idle connection, which is not a problem.
func TestPrintBehindGateway(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	lab.NeedTools(t, "ser2net", "nft")
	network, secret := lab.NewNetwork(t, "wifi", "edge", "consumer"), lab.NewSecret(t)
	wifi, host := network.Host("wifi"), network.Host("edge")
	printer, heater, receipts := lab.NewTTY(t), lab.NewTTY(t), lab.NewTTY(t)
	daemons.StartGateway(t, wifi, "tcp,23", printer.Path, 0, "kickolduser: true")
	daemons.StartGateway(t, wifi, "tcp,24", heater.Path, 0, "kickolduser: true")
	daemons.StartGateway(t, wifi, "tcp,26", receipts.Path, 0, "kickolduser: true")
	daemons.StartGateway(t, host, "tcp,25", lab.NewTTY(t).Path, 3)

	edge := lab.StartAgent(t, host, "edge", secret, lab.Settings{"devices": lab.Settings{"publish": "listed", "rules": []lab.Settings{
		{"connect": fmt.Sprintf("tcp://%s:23", wifi.Addr), "name": "printer", "profile": "printer"},
		{"connect": fmt.Sprintf("tcp://%s:24", wifi.Addr), "name": "heater", "hold": "10m"},
		{"connect": fmt.Sprintf("tcp://%s:26", wifi.Addr), "name": "receipts", "profile": "printer"},
		{"connect": "tcp://127.0.0.1:25", "name": "meter"},
	}}})
	consumer := lab.StartAgent(t, network.Host("consumer"), "consumer", secret, lab.Settings{"cluster": lab.Settings{"join": []string{host.Addr.String()}}})
	open := func(device string) io.ReadWriteCloser {
		link := filepath.Join(consumer.Dir, device)
		consumer.WaitDevice(device)
		consumer.MustRun("attach", device, "--pty", link)
		port := lab.OpenTTY(t, link)
		consumer.WaitAttachment(link, client.AttachmentConnected)
		return port
	}
	sender, script, till := open("printer"), open("heater"), open("receipts")
	open("meter")
	writeText(t, sender, "G1\n")
	wantText(t, printer, "G1\n")

	mend := network.Cut(t, wifi, lab.Drop)
	writeText(t, printer, "ok\n")
	writeText(t, sender, "G2\n")
	writeText(t, script, "M104 S250\n")
	_ = script.Close()
	writeText(t, till, "one coffee\n")
	_ = till.Close()

	lab.Pass(t, 30*time.Second)
	waitStatusSays(t, edge, "the gateway is not acknowledging data")
	out, err := pipeToConsole(t, consumer, "heater", "M140 S90\n").CombinedOutput()
	if exit, ok := errors.AsType[*exec.ExitError](err); !ok || exit.ExitCode() != 3 {
		t.Errorf("a console in the outage ended with %v, want exit code 3:\n%s", err, out)
	}
	if status := consumer.MustRun("status", "--json"); strings.Contains(status, "device-losing-data") {
		t.Errorf("the idle gateway is said to lose data:\n%s", status)
	}

	mend()
	wantText(t, printer, "G2\n")
	wantText(t, sender, "ok\n")
	wantText(t, receipts, "one coffee\n")
	consumer.WaitDevice("heater")
	if out, err := pipeToConsole(t, consumer, "heater", "M105\n").CombinedOutput(); err != nil {
		t.Fatalf("a console after the outage ended with %v:\n%s", err, out)
	}
	wantText(t, heater, "M105\n")
}

// TestConsoleDeliversAFile pipes a file to a device that pauses for longer than the console lingers.
func TestConsoleDeliversAFile(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	network, plotter := lab.NewNetwork(t, "edge"), lab.NewTTY(t)
	rule := lab.Settings{"match": lab.Settings{"path": plotter.Path}, "name": "plotter"}
	edge := lab.StartAgent(t, network.Host("edge"), "edge", lab.NewSecret(t), lab.Settings{"devices": lab.Settings{"publish": "listed", "rules": []lab.Settings{rule}}})
	edge.WaitDevice("plotter")

	file := strings.Repeat("PA100,100;\n", 10_000)
	var stderr bytes.Buffer
	console := pipeToConsole(t, edge, "plotter", file)
	console.Stderr = &stderr
	if err := console.Start(); err != nil {
		t.Fatal(err)
	}

	wantText(t, plotter, file[:100])
	lab.Pass(t, 5*time.Second)
	wantText(t, plotter, file[100:])
	if err := console.Wait(); err != nil {
		t.Errorf("the console ended with %v, want success:\n%s", err, &stderr)
	}
}
