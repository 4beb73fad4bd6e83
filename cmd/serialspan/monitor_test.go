package main

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/capture"
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/wait"
)

// monitor --capture writes the traffic of both directions to a pcap file. It leaves no file behind if the device
// is missing, and does not overwrite one.
func TestMonitorCapture(t *testing.T) {
	agent := newAgentWithDevices()
	socket := serve(t, agent)
	file := filepath.Join(t.TempDir(), "stick.pcap")

	agent.Refuse(client.Errorf(client.NotFound, "", "no such device"))
	if r := command(t, "", "monitor", "nothing", "--capture", file, "--socket", socket); r.code != 3 {
		t.Errorf("monitor an unknown device: got %+v, want exit 3", r)
	}
	if _, err := os.Lstat(file); err == nil {
		t.Error("an empty capture is left")
	}

	agent.Refuse(nil)
	ctx, cancel := context.WithCancel(t.Context())
	shown, out := io.Pipe()
	wait.CloseIfHung(t, "the output", shown)
	ended := make(chan int, 1)
	go func() {
		a := &app{in: strings.NewReader(""), out: out, err: io.Discard}
		ended <- a.run(ctx, []string{"monitor", "garage-zwave", "--capture", file, "--socket", socket})
		out.Close()
	}()
	expect(t, shown, "line 115200n81")
	go io.Copy(io.Discard, shown)

	if r := echoed(t, socket, "garage-zwave", "PING"); r.code != 0 || r.out != "PING" {
		t.Errorf("console: got %+v, want exit 0 and the echo", r)
	}
	cancel()
	if code := wait.Receive(t, "the exit code", ended); code != 0 {
		t.Errorf("exit code is %d, want 0", code)
	}

	data, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	const fileHeader, recordHeader = 24, 16 // pcap header sizes
	got := map[capture.Kind]string{}
	for rest := data[fileHeader:]; len(rest) > 0; {
		e, size, err := capture.Decode(rest[recordHeader:])
		if err != nil || size == 0 {
			t.Fatalf("cannot decode the record at %x: %v", rest, err)
		}
		got[e.Kind] += string(e.Data)
		rest = rest[recordHeader+size:]
	}
	if got[capture.ToDevice] != "PING" || got[capture.FromDevice] != "PING" {
		t.Errorf("the capture contains %q, want PING in both directions", got)
	}

	if r := command(t, "", "monitor", "garage-zwave", "--capture", file, "--socket", socket); r.code != 4 {
		t.Errorf("capture to an existing file: got %+v, want exit 4", r)
	}
}
