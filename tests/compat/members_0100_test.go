package compat

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/internal/traffic"
	"github.com/serialspan/serialspan/tests/wait"
)

// devicePair is a site with the device "device", and a server that uses it. Since 0.10.0, such hosts send compact
// headers inside their tunnel, so each scenario also checks those.
type devicePair struct {
	t            *testing.T
	network      *lab.Network
	server, site *lab.Agent
	device       *lab.TTY
}

// newDevicePair runs the binary near on the server and far on the site. options are those of publish.
func newDevicePair(t *testing.T, near, far string, options ...string) devicePair {
	p := devicePair{t: t, network: lab.NewNetwork(t, "server", "site"), device: lab.NewTTY(t)}
	secret := lab.NewSecretBy(t, near)
	p.site = lab.StartAgentBy(t, far, p.network.Host("site"), "site", secret, nil)
	p.site.MustRun(append([]string{"publish", p.device.Path, "--name", "device"}, options...)...)
	p.server = lab.StartAgentBy(t, near, p.network.Host("server"), "server", secret, lab.Settings{
		"cluster": lab.Settings{"join": []string{p.site.Host().Addr.String()}},
	})
	p.server.WaitDevice("device")
	return p
}

// openPTY attaches the device on the server, and opens it.
func (p devicePair) openPTY() *os.File {
	p.t.Helper()
	link := filepath.Join(p.server.Dir, "device")
	p.server.MustRun("attach", "device", "--pty", link)
	return traffic.OpenAttached(p.t, p.server, link)
}

// waitOwner waits until the site's end of the session passes check.
func (p devicePair) waitOwner(what string, check func(client.Session) bool) {
	p.t.Helper()
	wait.For(p.t, what, func() error {
		if s := observe.SessionOf(p.t, p.site.Client(), "device"); !check(s) {
			return fmt.Errorf("the session is %+v", s)
		}
		return nil
	})
}

func (p devicePair) wantNoGaps() {
	p.t.Helper()
	if s := observe.SessionOf(p.t, p.server.Client(), "device"); s.Gaps != 0 {
		p.t.Errorf("the session is %+v, want no gaps", s)
	}
}

// passText writes text to one end, and checks that the other end reads it next.
func passText(t *testing.T, from, to lab.End, text string) {
	t.Helper()
	traffic.SendText(t, from, text)
	wantText(t, to, text)
}

// testLimits0100 exercises max_stale_to_device and session.KindHold. The consumer runs the binary near, and the owner
// runs far.
//
// The consumer must learn a new hold time while its port is open. An outage must then drop a command, but not a report.
func testLimits0100(t *testing.T, near, far string) {
	const cutLength = 6 * time.Second // far beyond max_stale_to_device, and within the hold time
	p := newDevicePair(t, near, far, "--max-stale-to-device", "2s")
	app := p.openPTY()

	p.site.MustRun("publish", "device", "--hold", "1h")
	waitStored(t, filepath.Join(p.server.Dir, "state", "opened-holds.json"), strconv.FormatInt(time.Hour.Nanoseconds(), 10))

	mend := p.network.Cut(t, p.site.Host(), lab.Drop)
	traffic.SendText(t, app, "unlock")
	traffic.SendText(t, p.device, "door opened")
	time.Sleep(cutLength)
	mend()
	wantText(t, app, "door opened")
	passText(t, app, p.device, "status")
}

// testBacklog0100 exercises the owner's enlarged buffer. The consumer runs the binary near, and the owner runs far.
//
// In each of two outages, the device sends several windows of data. The first backlog must arrive whole. An RFC 2217
// client purges the second one, so the owner must drop the part beyond the window. Later bytes then reuse its offsets.
func testBacklog0100(t *testing.T, near, far string) {
	const (
		address      = "127.0.0.1:2217"
		willComPort  = "\xff\xfb\x2c"
		purgeReceive = "\xff\xfa\x2c\x0c\x01\xff\xf0"
		isPurged     = "\xff\xfa\x2c\x70\x01\xff\xf0"
	)
	p := newDevicePair(t, near, far, "--line", "921600n81", "--hold", "10m")
	p.server.MustRun("attach", "device", "--rfc2217", address)
	app := dialAttached(t, p.server, address)
	traffic.SendText(t, app, willComPort+purgeReceive)
	traffic.ReadThrough(t, app, isPurged)
	passText(t, app, p.device, "start")
	traffic.SendText(t, p.device, "started")
	traffic.ReadThrough(t, app, "started")

	backlog := strings.Repeat("reading\n", 3*session.DefaultWindow/8)
	bufferInOutage := func() (mend func(), sent uint64) {
		t.Helper()
		sent = observe.SessionOf(t, p.site.Client(), "device").Sent + uint64(len("!"+backlog))
		mend = p.network.Cut(t, p.site.Host(), lab.Drop)
		traffic.SendText(t, p.device, "!") // an idle session would not notice the cut
		p.waitOwner("the outage", func(s client.Session) bool { return s.State == "holding" })
		traffic.SendText(t, p.device, backlog)
		p.waitOwner("the owner to buffer the backlog", func(s client.Session) bool { return s.Sent == sent })
		return mend, sent
	}

	mend, _ := bufferInOutage()
	mend()
	wantLongText(t, app, "!"+backlog)
	p.wantNoGaps()

	mend, sent := bufferInOutage()
	traffic.SendText(t, app, purgeReceive)
	traffic.ReadThrough(t, app, isPurged)
	mend()
	passText(t, app, p.device, "again") // follows the purge on the stream
	p.waitOwner("the owner to drop the backlog", func(s client.Session) bool { return s.Sent < sent })

	dropped := int(sent - observe.SessionOf(t, p.site.Client(), "device").Sent)
	traffic.SendText(t, p.device, "fresh")
	wantLongText(t, app, "!"+backlog[:len(backlog)-dropped]+"fresh")
}

// wantLongText is like wantText, but does not print the text.
func wantLongText(t *testing.T, from lab.End, text string) {
	t.Helper()
	_ = from.SetDeadline(time.Now().Add(wait.Limit))
	if got, err := io.ReadAll(io.LimitReader(from, int64(len(text)))); string(got) != text {
		t.Fatalf("read %d bytes that differ from the %d expected ones (read error: %v)", len(got), len(text), err)
	}
}

// testFlushed0100 exercises session.KindFlushed. The consumer runs the binary near, and the owner runs far.
//
// A program flushes its output and changes the speed, while its printer has paused the job with XOFF. The hint must
// discard nothing. Its effect on a driver's queue cannot be seen here, because a PTY has no such queue.
func testFlushed0100(t *testing.T, near, far string) {
	const xoff, xon, job, next = "\x13", "\x11", "first page", "second page"
	p := newDevicePair(t, near, far, "--line", "9600n81/xonxoff")
	app := p.openPTY()
	controlTTY(t, app, func(fd int) error {
		modes, err := unix.IoctlGetTermios(fd, unix.TCGETS)
		if err != nil {
			return err
		}
		modes.Iflag |= unix.IXON | unix.IXOFF
		return unix.IoctlSetTermios(fd, unix.TCSETS, modes)
	})
	passText(t, app, p.device, "hello")
	traffic.SendText(t, p.device, xoff+"paused")
	wantText(t, app, "paused")

	queue := func(text string) {
		t.Helper()
		received := observe.SessionOf(t, p.site.Client(), "device").Received + uint64(len(text))
		traffic.SendText(t, app, text)
		p.waitOwner("the owner to have the "+text, func(s client.Session) bool { return s.Received == received })
	}
	queue(job)
	controlTTY(t, app, func(fd int) error { return unix.IoctlSetInt(fd, unix.TCFLSH, unix.TCOFLUSH) })
	observe.SpeedOf(t, app, 57600)
	queue(next) // follows the hint on the stream

	traffic.SendText(t, p.device, xon)
	wantText(t, p.device, job+next)
	p.waitOwner("the new speed", func(s client.Session) bool { return strings.HasPrefix(s.Line, "57600") })
	p.wantNoGaps()
}

// controlTTY calls f with the descriptor of a tty.
func controlTTY(t *testing.T, tty *os.File, f func(fd int) error) {
	t.Helper()
	raw, err := tty.SyscallConn()
	if err == nil {
		_ = raw.Control(func(fd uintptr) { err = f(int(fd)) }) // fails only if the tty is closed
	}
	if err != nil {
		t.Fatal(err)
	}
}

// testNodeIDHandover0100 replaces a consumer's binary while a program has a Z-Wave stick's PTY open. The record of that
// PTY has the program's choice of node IDs, which the second binary must repeat after the owner has restarted.
func testNodeIDHandover0100(t *testing.T, first, second string) {
	network, secret, stick := lab.NewNetwork(t, "server", "site"), lab.NewSecretBy(t, first), lab.NewTTY(t)
	site := lab.StartAgentBy(t, first, network.Host("site"), "site", secret, lab.Settings{"devices": lab.Settings{"rules": []lab.Settings{zwaveRule(stick)}}})
	server := lab.NewManager(t).StartAgentBy(t, first, network.Host("server"), "server", secret, lab.Settings{
		"cluster": lab.Settings{"join": []string{site.Host().Addr.String()}},
	})

	server.WaitDevice("stick")
	link := filepath.Join(server.Dir, "stick")
	server.MustRun("attach", "stick", "--pty", link)
	app := traffic.OpenAttached(t, server, link)
	chooseWideNodeIDs(t, app, stick)

	server.Stop()
	removeStateFiles(t, filepath.Join(server.Dir, "state"), "zwave.json") // it has the choice too
	server.Program = second
	server.Start()
	server.WaitAttachment(link, client.AttachmentConnected)

	site.Stop()
	site.Start()
	wantText(t, stick, setWideNodeIDs)
}
