package vm

import (
	"fmt"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/internal/usbip"
	"github.com/serialspan/serialspan/tests/wait"
)

// late is the tolerance for a pulse's length. It allows for emulated timers and USB, and for load from other
// tests.
const late = 50 * time.Millisecond

// pulses is the number of measurements per pulse length. Host stalls delay about 1 pulse in 15, so the median of
// 11 is late about once in 30,000 runs.
const pulses = 11

// checkPulses checks that no pulse is shorter than requested or over a second longer, and that the median is
// within the tolerance. Package device tests the exact lengths in virtual time.
func checkPulses(t *testing.T, what string, took []time.Duration, asked time.Duration) {
	t.Helper()
	usual, shortest, longest := median(took), slices.Min(took), slices.Max(took)
	t.Logf("%s for %v (median of %d; asked for %v; shortest %v, longest %v)", what, tenths(usual), len(took), asked,
		tenths(shortest), tenths(longest))
	if shortest < asked || usual > asked+late || longest > asked+time.Second {
		t.Errorf("%s lasted %v, want %v to %v, with a median of at most %v", what, took, asked, asked+time.Second, asked+late)
	}
}

// recipe sends the ESP bootloader reset sequence from the consumer, and checks the order and timing of the DTR and
// RTS changes at each chip.
func (d *drivers) recipe(t *testing.T) {
	// The sequence from configs/profiles/recipes.yaml, without its first step, which is the chip's initial state.
	steps := []struct {
		modem line.ModemLines
		wait  time.Duration // delay before the next step
	}{{line.DTR | line.RTS, 0}, {line.RTS, 100 * time.Millisecond}, {line.DTR, 50 * time.Millisecond}, {0, 0}}

	for name, chip := range d.chips {
		d.consumer.MustRun("signal", name, "dtr=off", "rts=off")
		took := make([][]time.Duration, len(steps))
		for range pulses {
			before := len(chip.History())
			d.consumer.MustRun("signal", name, "reset=bootloader")
			changes := chip.History()[before:]
			if len(changes) != len(steps) {
				t.Fatalf("%s saw %+v, want %d changes", name, changes, len(steps))
			}
			for i, c := range changes {
				if c.Modem != steps[i].modem {
					t.Errorf("%s: modem lines after change %d = %v, want %v", name, i, c.Modem, steps[i].modem)
				}
				if i > 0 {
					took[i-1] = append(took[i-1], c.At.Sub(changes[i-1].At))
				}
			}
		}

		for i, s := range steps[:len(steps)-1] {
			checkPulses(t, fmt.Sprintf("%s: %v", name, s.modem), took[i], s.wait)
		}
	}
}

func tenths(d time.Duration) time.Duration { return d.Round(100 * time.Microsecond) }

// breaks checks the length of a break at each chip.
func (d *drivers) breaks(t *testing.T) {
	const length = 250 * time.Millisecond
	for name, chip := range d.chips {
		var took []time.Duration
		for range pulses {
			before := len(chip.History())
			d.consumer.MustRun("signal", name, "break=250ms")
			changes := chip.History()[before:]
			if len(changes) != 2 || !changes[0].Break || changes[1].Break {
				t.Fatalf("%s saw %+v, want a break and its end", name, changes)
			}
			took = append(took, changes[1].At.Sub(changes[0].At))
		}
		checkPulses(t, name+": a break", took, length)
	}
}

// framing opens each device with various line settings. It checks what the chip receives, and that both agents
// report the effective settings.
func (d *drivers) framing(t *testing.T) {
	const (
		ftdi, cp210x, ch9102 = "ftdi", "cp210x", "ch9102"
		// termios has one flag for both 1.5 and 2 stop bits. The USB drivers request 2 even with 5 data bits,
		// where a UART would send 1.5.
		longer = "invalid(300,5,1,2,0)"
	)

	for _, row := range []struct {
		settings string
		told     map[string]string // settings that the chip receives, if they differ
		said     map[string]string // settings that the agents report, if they differ
	}{
		{settings: "250000n81"},
		{settings: "31250n81", told: map[string]string{cp210x: "38400n81"}, said: map[string]string{cp210x: "38400n81"}}, // cp210x rounds to a fixed table of rates
		{settings: "9600e71"},
		{settings: "1200o82"},
		{settings: "4800m81"},
		{settings: "19200s72"},
		// FTDI chips support only 7 and 8 data bits. For 6, the driver keeps the previous value.
		{settings: "38400n61", told: map[string]string{ftdi: "38400n71"}, said: map[string]string{ftdi: "38400n71"}},
		// For 5, the FTDI driver sends an invalid value, as a quirk for a smart card reader.
		{settings: "300o51.5", told: map[string]string{ftdi: "invalid(300,0,1,2,0)", cp210x: longer, ch9102: longer}},
		{settings: "115200n81/rtscts", told: map[string]string{ch9102: "115200n81"}}, // USB CDC has no flow control
		{settings: "57600n81/xonxoff", told: map[string]string{ch9102: "57600n81"}},
		{settings: "115200n81"},
	} {
		for name, chip := range d.chips {
			told, said := row.settings, row.settings
			if other := row.told[name]; other != "" {
				told = other
			}
			if other := row.said[name]; other != "" {
				said = other
			}
			t.Run(name+" "+row.settings, func(t *testing.T) { d.frame(t, name, chip, row.settings, told, said) })
		}
	}
}

func (d *drivers) frame(t *testing.T, name string, chip *usbip.Device, settings, told, said string) {
	c := d.consumer.Client()
	begin, err := line.Parse(settings)
	if err != nil {
		t.Fatal(err)
	}
	at, err := c.Attach(t.Context(), client.AttachmentSpec{Device: name, TCP: "127.0.0.1:0", Line: begin, Ephemeral: true})
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if _, err := c.Detach(t.Context(), at.ID); err != nil {
			t.Error(err)
		}
	}()

	conn, err := net.Dial("tcp", at.Where)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	d.consumer.WaitAttachment(at.Where, client.AttachmentConnected)

	wait.For(t, "the settings", func() error {
		if have := chip.State().Line.String(); have != told {
			return fmt.Errorf("%s was told %s, want %s", name, have, told)
		}
		for _, agent := range []*client.Client{c, d.edge.Client} {
			if have := observe.SessionOf(t, agent, name).Line; have != said {
				return fmt.Errorf("the session is said to have %s, want %s", have, said)
			}
		}
		return nil
	})
	d.edge.WantNoFalseAlarm(t)
}
