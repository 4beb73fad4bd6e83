package vm

import (
	"bytes"
	"context"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/clusters"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/internal/traffic"
	"github.com/serialspan/serialspan/tests/internal/vm"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestUBootLoady sends a file to Debian's U-Boot with lrzsz's YMODEM, through a network outage of 5 s.
// U-Boot's own crc32 confirms the file. The test is not parallel, because both programs have timeouts.
func TestUBootLoady(t *testing.T) {
	const address, size = 0x2000000, 64 << 10
	lab.NeedTools(t, "qemu-system-x86_64")
	debian := vm.Packages(t, "u-boot-qemu", "lrzsz")
	data, random := make([]byte, size), lab.Random(t)
	for i := range data {
		data[i] = byte(random.Uint32())
	}
	file := filepath.Join(t.TempDir(), "image")
	if err := os.WriteFile(file, data, 0o600); err != nil {
		t.Fatal(err)
	}

	uart := lab.NewTTY(t)
	c := clusters.NewThreeHosts(t, "board", uart.Path)
	link := c.AttachPTY(t, "board")
	console := lab.OpenTTY(t, link)
	c.Consumer.WaitAttachment(link, client.AttachmentConnected)
	before := observe.SessionOf(t, c.Consumer.Client(), "board")

	// The board's input pauses in the middle of the file until the outage has begun.
	paused, proceed := context.WithCancel(t.Context())
	defer proceed()
	half := checkpoint{reached: make(chan struct{}), proceed: paused.Done()}
	transcript := startUBoot(t, filepath.Join(debian, "usr/lib/u-boot/qemu-x86/u-boot.rom"), uart, io.MultiReader(io.LimitReader(uart, size/2), half, uart))
	traffic.ReadThrough(t, console, "stop autoboot")
	traffic.SendText(t, console, " ")
	traffic.ReadThrough(t, console, "=> ")
	traffic.SendText(t, console, fmt.Sprintf("loady %x\r", address))
	traffic.ReadThrough(t, console, "bps...")

	ctx, cancel := context.WithTimeout(t.Context(), wait.Limit)
	defer cancel()
	var log bytes.Buffer
	sender := exec.CommandContext(ctx, "sh", "-c", `exec "$0" --1k "$1" <>"$2" >&0`, filepath.Join(debian, "usr/bin/sb"), file, link)
	sender.Stderr = &log
	if err := sender.Start(); err != nil {
		t.Fatal(err)
	}

	wait.Receive(t, "half of the file", half.reached)
	mend := c.Network.Cut(t, c.Network.Host("edge"), lab.Drop)
	proceed()
	lab.Pass(t, 5*time.Second)
	mend()
	if err := sender.Wait(); err != nil {
		t.Fatalf("sb: %v\n%s", err, &log)
	}

	// sb flushes the tty when it exits, so the prompt may never reach the console.
	wait.Until(t, "U-Boot's prompt", func() bool {
		printed, _ := os.ReadFile(transcript)
		return bytes.HasSuffix(printed, []byte("\n=> "))
	})
	traffic.SendText(t, console, fmt.Sprintf("crc32 %x $filesize\r", address))
	traffic.ReadThrough(t, console, "$filesize")
	want := fmt.Sprintf("%08x ==> %08x", address+size-1, crc32.ChecksumIEEE(data))
	if got := traffic.ReadThrough(t, console, "\n=> "); !strings.Contains(got, want) {
		t.Errorf("U-Boot printed %q, want %q", got, want)
	}
	if after := observe.SessionOf(t, c.Consumer.Client(), "board"); after.ID != before.ID || after.Gaps != 0 {
		t.Errorf("session after the outage = %+v, want ID %s and no gaps", after, before.ID)
	}
}

// checkpoint is an empty reader for io.MultiReader. Its Read closes reached, and waits for proceed.
type checkpoint struct {
	reached chan struct{}
	proceed <-chan struct{}
}

func (c checkpoint) Read([]byte) (int, error) {
	close(c.reached)
	<-c.proceed
	return 0, io.EOF
}

// startUBoot runs the firmware on a machine without a network until the test ends. Its console writes to
// uart, and reads input, which must end at uart's deadline. It returns a file with a copy of the output.
func startUBoot(t *testing.T, rom string, uart *lab.TTY, input io.Reader) (transcript string) {
	t.Helper()
	transcript = filepath.Join(t.TempDir(), "console")
	qemu := exec.CommandContext(t.Context(), "qemu-system-x86_64",
		"-nodefaults", "-no-user-config", "-display", "none", "-accel", "tcg", "-bios", rom,
		"-chardev", "stdio,id=console,logfile="+transcript, "-serial", "chardev:console")
	qemu.Stdin, qemu.Stdout, qemu.Stderr = input, uart, t.Output()
	if err := qemu.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = uart.SetDeadline(time.Now())
		_ = qemu.Wait()
	})
	return transcript
}
