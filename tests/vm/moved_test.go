package vm

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/internal/traffic"
	"github.com/serialspan/serialspan/tests/internal/usbip"
	"github.com/serialspan/serialspan/tests/internal/vm"
	"github.com/serialspan/serialspan/tests/internal/vmagent"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestStickMoves moves a stick back and forth between two hosts while a program on a third uses it. The name and
// the session must follow the stick, and the PTY must stay the same. Lost data must be counted, and the rest must
// arrive once and in order.
func TestStickMoves(t *testing.T) {
	secret := lab.NewSecret(t)
	consumer, join := vmagent.StartConsumer(t, secret)
	stick := usbip.New(usbip.Config{VID: 0x1209, PID: 0x0001, Serial: "MOVES1"})
	devices := lab.Settings{"rules": []lab.Settings{{"match": lab.Settings{"serial": "MOVES1"}, "name": "stick"}}}
	names := [2]string{"garage", "attic"}
	var machines [2]*vm.VM
	var edges [2]*vmagent.Agent
	for i, name := range names {
		machines[i] = vm.Start(t, vm.Config{Name: name, Files: vmagent.Files(t, secret), NICs: []vm.NIC{vm.UserNet()}, USBIP: true, Disk: vm.NewDisk(t)})
		edges[i] = vmagent.Start(t, machines[i], name, lab.Settings{"cluster": join, "devices": devices})
	}

	unplug := machines[0].PlugUSB(stick)
	observe.WaitDeviceState(t, consumer.Client(), "stick", client.DeviceAvailable)
	link := filepath.Join(consumer.Dir, "stick")
	// Each move loses commands, for which the default would hang the program up.
	consumer.MustRun("attach", "stick", "--pty", link, "--hangup", "outage")
	app := lab.OpenTTY(t, link)
	consumer.WaitAttachment(link, client.AttachmentConnected)
	leads, err := os.Readlink(link)
	if err != nil {
		t.Fatal(err)
	}
	traffic.Talk(t, app, stick, 300*time.Millisecond)

	there, back := startCount('>', app, stick), startCount('<', stick, app)
	const moves = 4
	var took []time.Duration
	for move := 1; move <= moves; move++ {
		from, to := (move+1)%2, move%2
		wait.For(t, "traffic", func() error { return errors.Join(there.since(5), back.since(5)) })
		unplug()
		observe.WaitDeviceState(t, edges[from].Client, "stick", client.DeviceAway)

		there.mark()
		back.mark()
		plugged := time.Now()
		unplug = machines[to].PlugUSB(stick)
		wait.For(t, "traffic on the other node", func() error { return errors.Join(there.since(1), back.since(1)) })
		took = append(took, max(there.began().Sub(plugged), back.began().Sub(plugged)))
		t.Logf("to %s: %s, data after %v", names[to], stages(stick.Transfers(), plugged), took[move-1].Round(time.Millisecond))

		if d, err := observe.DeviceOf(t, consumer.Client(), "stick"); err != nil || d.Node != names[to] {
			t.Errorf("the device is %+v, %v; want it at %s", d, err, names[to])
		}
		if all, err := edges[from].Client.Sessions(t.Context()); err != nil || len(all) != 0 {
			t.Errorf("sessions on the previous owner = %+v, %v; want none", all, err)
		}
	}

	lostThere, lostBack := there.end(t, "to the stick"), back.end(t, "from the stick")
	t.Logf("data both ways %v after it was plugged in at another node (median of %d)", median(took).Round(time.Millisecond), moves)
	if slices.Min(took) > movedTime { // use the minimum, since load on the test host can only add delay
		t.Errorf("times from plug-in to data = %v, want the fastest to be at most %v", took, movedTime)
	}
	observe.WantLink(t, link, leads)

	// Each move causes one gap of unknown size from the stick, and up to two towards it: the owner reports bytes
	// that the driver may not have sent, and the consumer those that the owner had not accepted. The stick is
	// unplugged again right after its backlog is written, so nearly all bytes may be reported as lost, but none
	// may be counted twice.
	s := observe.SessionOf(t, consumer.Client(), "stick")
	t.Logf("%d gaps, %d of %d bytes said to be lost; %d to the stick and %d from it did not arrive", s.Gaps, s.Lost, s.Sent, lostThere, lostBack)
	if s.Gaps < 2*moves || s.Gaps > 3*moves {
		t.Errorf("the session counts %d gaps, want %d to %d", s.Gaps, 2*moves, 3*moves)
	}
	if int(s.Lost) < lostThere || s.Lost > s.Sent {
		t.Errorf("the session counts %d lost bytes, want %d to %d", s.Lost, lostThere, s.Sent)
	}

	_, _ = app.Close(), stick.Close()
	there.done.Wait()
	back.done.Wait()
	for _, e := range edges {
		e.Stop(t)
	}
}

// movedTime bounds the time from plugging a stick in at another node until data flows. The new owner opens
// the stick, and the consumer moves its session there. The test does not bound idle time, because its
// traffic keeps the emulated machines busy.
const movedTime = 5 * time.Second

// count sends a numbered 16-byte line every 10 ms, and checks that the received numbers increase. Each line
// contains its number twice, to detect two lines that were spliced together by a gap. It runs a sender and a
// receiver goroutine.
type count struct {
	from, to lab.End
	letter   rune // line prefix, to ignore what Linux echoes before a new tty is set to raw mode
	stop     chan struct{}
	done     sync.WaitGroup

	mu             sync.Mutex
	last           uint64 // last number received
	sent, received int    // bytes
	wrong          error
	news           int       // lines received since mark
	first          time.Time // arrival time of the first of those lines
}

func startCount(letter rune, from, to lab.End) *count {
	c := &count{from: from, to: to, letter: letter, stop: make(chan struct{})}
	_ = from.SetDeadline(time.Time{})
	_ = to.SetDeadline(time.Time{})
	c.done.Go(c.send)
	c.done.Go(c.receive)
	return c
}

func (c *count) send() {
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for number := 1; ; {
		n, err := fmt.Fprintf(c.from, "%c%06x.%07x\n", c.letter, number, number)
		c.mu.Lock()
		c.sent += n
		c.mu.Unlock()
		if err == nil {
			number++
		} else if !errors.Is(err, usbip.ErrUnplugged) {
			c.fail(fmt.Errorf("send %d: %w", number, err))
			return
		}
		select {
		case <-tick.C:
		case <-c.stop:
			return
		}
	}
}

func (c *count) receive() {
	lines := bufio.NewReader(c.to)
	for {
		text, err := lines.ReadString('\n')
		c.mu.Lock()
		c.received += len(text)
		c.mu.Unlock()
		if err != nil {
			c.fail(fmt.Errorf("receive: %w", err))
			return
		}

		var number, again uint64
		if n, _ := fmt.Sscanf(text, string(c.letter)+"%06x.%07x\n", &number, &again); n != 2 || len(text) != 16 || number != again {
			continue
		}

		c.mu.Lock()
		if number <= c.last && c.wrong == nil {
			c.wrong = fmt.Errorf("%T received line %d after line %d, want increasing numbers", c.to, number, c.last)
		}
		c.last = number
		if c.news++; c.news == 1 {
			c.first = time.Now()
		}
		c.mu.Unlock()
	}
}

func (c *count) fail(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.wrong == nil {
		c.wrong = err
	}
}

// mark resets the count that since checks.
func (c *count) mark() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.news = 0
}

// since returns an error until the given number of lines have arrived since mark.
func (c *count) since(numbers int) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.wrong == nil && c.news < numbers {
		return fmt.Errorf("received %d of %d lines", c.news, numbers)
	}
	return c.wrong
}

// began returns when the first line arrived after mark.
func (c *count) began() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.first
}

// end stops the sender, waits until no more data arrives, and returns the number of bytes lost.
func (c *count) end(t *testing.T, way string) (lost int) {
	t.Helper()
	close(c.stop)
	c.mark()
	before := -1
	wait.For(t, "the last bytes "+way, wait.Every(25*time.Millisecond, func() error {
		c.mu.Lock()
		defer c.mu.Unlock()
		if now := c.received; now != before {
			before = now
			return fmt.Errorf("data is still arriving: %d bytes so far", now)
		}
		return nil
	}))

	c.mu.Lock()
	defer c.mu.Unlock()
	if c.wrong != nil {
		t.Errorf("check the data %s: %v", way, c.wrong)
	}
	return c.sent - c.received
}
