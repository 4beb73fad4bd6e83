package compat

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/tests/internal/clusters"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/internal/traffic"
	"github.com/serialspan/serialspan/tests/wait"
)

// testRemoval0120 exercises a removal's key number and the roll, in a cluster without admins. The remover and the cabin
// run the binary near, and the other hosts run far.
//
// One removal must shut the laptop out of the shed too. The cabin misses it, and admits a stranger with the old secret.
// With the remover gone, the shed must pass on both the new secret and the roll, so that the cabin then refuses the
// stranger.
func testRemoval0120(t *testing.T, near, far string) {
	b := &clusters.Membership{
		T: t, Network: lab.NewNetwork(t, "third", "shed", "cabin", "laptop", "stranger"), Dir: t.TempDir(),
		Programs: map[string]string{"third": near, "shed": far, "cabin": near, "laptop": far, "stranger": far},
	}
	secret := lab.NewSecretBy(t, near)
	remover, shed, cabin, laptop := b.Start("third", secret, nil), b.Start("shed", secret, nil), b.Start("cabin", secret, nil), b.Start("laptop", secret, nil)
	for _, a := range []*lab.Agent{remover, shed, cabin, laptop} {
		observe.WaitMembers(t, a, 4)
	}
	cabin.MustRun("ping", "shed", "--count", "1") // only a member that the shed knows may use an old secret
	cabin.Stop()
	observe.WaitMembers(t, remover, 3)

	remover.MustRun("nodes", "remove", "laptop", "--yes")
	clusters.WaitKey(t, b, 2, "third", "shed")
	observe.WaitMember(t, shed, laptop, "be removed", func(n client.Node) bool { return n.State == client.NodeRemoved })
	for _, a := range []*lab.Agent{remover, shed, laptop} {
		a.Stop()
	}

	cabin.Start()
	stranger := b.Start("stranger", secret, lab.Settings{"cluster": lab.Settings{"join": []string{cabin.Host().Addr.String()}}})
	observe.WaitMember(t, stranger, cabin, "be online", func(n client.Node) bool { return n.State == client.NodeAlive })
	stranger.MustRun("ping", "cabin", "--count", "1")
	stranger.Stop()

	shed.Start()
	clusters.WaitKey(t, b, 2, "cabin")
	stranger.Start()
	observe.WaitProblemCode(t, stranger, problem.SecretOutdated, "")
	for _, name := range []string{"laptop", "stranger"} {
		observe.WantKey(t, b.Secret(name), 1)
	}
}

// testTurns0120 exercises session.CloseError.TurnMillis. The consumer runs the binary near, and the owner runs far.
//
// A till writes a receipt and exits, while a program on the printer's host prints for longer than the default hold time.
// The receipt must neither cut in nor be dropped.
func testTurns0120(t *testing.T, near, far string) {
	p := newDevicePair(t, near, far, "--profile", "printer")
	link := filepath.Join(p.site.Dir, "device")
	p.site.MustRun("attach", "device", "--pty", link)
	first := traffic.OpenAttached(t, p.site, link)
	passText(t, first, p.device, "heading")

	p.server.MustRun("attach", "device", "--tcp", printerAddress)
	till := dialAttached(t, p.server, printerAddress)
	traffic.SendText(t, till, "receipt")
	_ = till.Close()

	for began := time.Now(); time.Since(began) < session.DefaultHold+3*time.Second; time.Sleep(200 * time.Millisecond) {
		passText(t, first, p.device, "line")
	}
	_ = first.Close()
	wantText(t, p.device, "receipt")
}

// testPrinterPower0120 exercises session.Accept.PresentMillis. The consumer runs the binary near, and the owner runs far.
//
// A G-code sender must keep its port through a network outage. It must be hung up after the owner's agent was dead for as
// long, because the printer may have lost power.
func testPrinterPower0120(t *testing.T, near, far string) {
	const silence = 12 * time.Second // longer than the shortest reboot, and within the hold time
	p := newDevicePair(t, near, far, "--profile", "printer")
	app := p.openPTY()
	move := func(x int) {
		t.Helper()
		passText(t, app, p.device, fmt.Sprintf("G1 X%d\n", x))
		passText(t, p.device, app, "ok\n")
	}
	for x := range 5 {
		move(x)
	}

	mend := p.network.Cut(t, p.site.Host(), lab.Drop)
	traffic.SendText(t, app, "G28\n") // an idle session would not notice the cut
	time.Sleep(silence)
	mend()
	wantText(t, p.device, "G28\n")
	passText(t, p.device, app, "ok\n")
	move(5)

	p.site.Kill()
	time.Sleep(silence)
	p.site.Start()
	_ = app.SetDeadline(time.Now().Add(wait.Limit))
	if n, err := app.Read(make([]byte, 1)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("the sender read %d bytes with the error %v, want a hang-up", n, err)
	}
}

// testLinger0120 exercises session.KindLingers. The consumer runs the binary near, and the owner runs far.
//
// A program only listens to a steady device. It must get every reading of an outage that outlasts the hold time.
func testLinger0120(t *testing.T, near, far string) {
	p := newDevicePair(t, near, far)
	app := p.openPTY()
	send := func(during time.Duration) (text string) {
		t.Helper()
		for began := time.Now(); time.Since(began) < during; time.Sleep(100 * time.Millisecond) {
			reading := fmt.Sprintf("reading at %v\n", time.Since(began))
			traffic.SendText(t, p.device, reading)
			text += reading
		}
		return text
	}
	wantLongText(t, app, send(15*time.Second)) // a device counts as steady after 10 s

	mend := p.network.Cut(t, p.site.Host(), lab.Drop)
	missed := send(session.DefaultHold + 10*time.Second)
	mend()
	wantLongText(t, app, missed+send(time.Second))
	p.wantNoGaps()
}

// testLateSignal0120 exercises the frame SIGNALLED and session.KindExpired. The consumer runs the binary near, and the
// owner runs far.
//
// An RFC 2217 client sends a break in an outage. The owner must drop it, and the consumer must count that as a gap.
func testLateSignal0120(t *testing.T, near, far string) {
	const (
		address     = "127.0.0.1:2217"
		willComPort = "\xff\xfb\x2c"
		breakOn     = "\xff\xfa\x2c\x05\x05\xff\xf0"
		breakOff    = "\xff\xfa\x2c\x05\x06\xff\xf0"
		cutLength   = 6 * time.Second // far beyond max_stale_to_device, and within the hold time
	)
	p := newDevicePair(t, near, far, "--max-stale-to-device", "2s", "--hold", "2m")
	p.server.MustRun("attach", "device", "--rfc2217", address)
	app := dialAttached(t, p.server, address)
	traffic.SendText(t, app, willComPort)
	p.server.WaitAttachment(address, client.AttachmentConnected)
	passText(t, app, p.device, "start")
	p.wantNoGaps()

	mend := p.network.Cut(t, p.site.Host(), lab.Drop)
	traffic.SendText(t, app, breakOn+breakOff)
	time.Sleep(cutLength)
	mend()
	p.waitOwner("the owner to drop the break", func(s client.Session) bool { return s.Gaps == 1 })
	wait.For(t, "the consumer to count the gap", func() error {
		if a := attachmentAt(t, p.server, address); a.Gaps != 1 {
			return fmt.Errorf("the attachment is %+v", a)
		}
		return nil
	})
}
