package port_test

import (
	"bytes"
	"io"
	"os"
	"testing"

	"github.com/serialspan/serialspan/bridge/internal/kernel/port"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/tests/wait"
)

const xon, xoff = "\x11", "\x13"

// stoppedPTY returns a port with XON/XOFF whose device has sent an XOFF.
func stoppedPTY(t *testing.T) (*port.Port, *os.File) {
	device, path := stick(t)
	settings := line.Default()
	settings.Flow = line.FlowXONXOFF
	p := open(t, port.Config{Path: path, Line: settings})
	if _, err := device.WriteString(xoff + "."); err != nil {
		t.Fatal(err)
	}
	if _, err := p.Read(make([]byte, 1)); err != nil { // the kernel has then handled the XOFF
		t.Fatal(err)
	}
	return p, device
}

func wantQueued(t *testing.T, p *port.Port, want int) {
	t.Helper()
	if got, err := p.Queued(); got != want || err != nil {
		t.Fatalf("Queued = %d, %v; want %d", got, err, want)
	}
}

func wantAtDevice(t *testing.T, device *os.File, want []byte) {
	t.Helper()
	got := make([]byte, len(want))
	if _, err := io.ReadFull(device, got); err != nil || !bytes.Equal(got, want) {
		t.Fatalf("the device read %.20q with the error %v, want %.20q", got, err, want)
	}
}

func TestStoppedPTYQueuesLikeADriver(t *testing.T) {
	for title, restart := range map[string]func(*port.Port, *os.File) error{
		"XON":             func(_ *port.Port, device *os.File) error { _, err := device.WriteString(xon); return err },
		"no flow control": func(p *port.Port, _ *os.File) error { return p.SetLine(line.Default()) },
	} {
		t.Run(title, func(t *testing.T) {
			p, device := stoppedPTY(t)
			if n, err := p.TryWrite([]byte("job")); n != 3 || err != nil {
				t.Fatalf("TryWrite = %d, %v; want 3", n, err)
			}
			wantQueued(t, p, 3)

			if err := restart(p, device); err != nil {
				t.Fatal(err)
			}
			wantAtDevice(t, device, []byte("job"))
			wantQueued(t, p, 0)
		})
	}
}

func TestLongJobKeepsItsOrderAcrossAPause(t *testing.T) {
	p, device := stoppedPTY(t)
	job := bytes.Repeat([]byte("0123456789abcdefg"), 10000)
	written := make(chan error, 1)
	go func() { _, err := p.Write(job); written <- err }()
	wait.Until(t, "the queue is full", func() bool { n, _ := p.Queued(); return n == 4095 })

	if _, err := device.WriteString(xon); err != nil {
		t.Fatal(err)
	}
	wantAtDevice(t, device, job)
	if err := wait.Receive(t, "the write to end", written); err != nil {
		t.Error(err)
	}
}

func TestPurgeEmptiesThePTYQueue(t *testing.T) {
	p, device := stoppedPTY(t)
	if _, err := p.Write([]byte("old")); err != nil {
		t.Fatal(err)
	}
	if err := p.PurgeOutput(); err != nil {
		t.Fatal(err)
	}
	wantQueued(t, p, 0)

	if _, err := p.Write([]byte("new")); err != nil {
		t.Fatal(err)
	}
	if _, err := device.WriteString(xon); err != nil {
		t.Fatal(err)
	}
	wantAtDevice(t, device, []byte("new"))
}

func TestPTYWithoutFlowControlHasNoQueue(t *testing.T) {
	_, path := stick(t)
	p := open(t, port.Config{Path: path})
	for n := 1; n > 0; { // until the PTY is full
		var err error
		if n, err = p.TryWrite(make([]byte, 1000)); err != nil {
			t.Fatal(err)
		}
	}
	wantQueued(t, p, 0)
}
