package cable

import (
	"bufio"
	"fmt"
	"net"
	"os"
	"os/user"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/internal/cable"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

// These tests run real programs with their default settings, first directly on a UART and then through SerialSpan.

// oneWireBus is a passive adapter (DS9097) with one sensor that answers a search. The UART makes the
// pulses: 0xf0 at 9600 baud is a reset, and each byte at 115200 baud is one bit (Maxim's tutorial 214).
type oneWireBus struct {
	slots   int // bit slots since the last reset
	command byte
}

// oneWireROM is the address of a DS18B20, with its checksum.
var oneWireROM = [8]byte{0x28, 1, 2, 3, 4, 5, 6, 0x9e}

func (w *oneWireBus) answer(e lab.UARTEvent) []byte {
	const search, presence, pulledLow = 0xf0, 0xe0, 0xfc
	echo := []byte(e.Bytes)
	for i, b := range echo {
		if cable.Nominal(e.Line.Baud) != 115200 { // at the lower baud rate, any byte lasts long enough to reset the bus
			*w, echo[i] = oneWireBus{}, presence
			continue
		}
		// For each bit of its address the sensor sends the bit, then its complement, and then listens.
		switch bit, turn := (w.slots-8)/3, (w.slots-8)%3; {
		case w.slots < 8:
			w.command |= b & 1 << w.slots
		case w.command == search && bit < 64 && int(oneWireROM[bit/8]>>(bit%8)&1) == turn:
			echo[i] &= pulledLow
		}
		w.slots++
	}
	return echo
}

// TestCableDigitemp runs digitemp, which changes the baud rate right before each write. The test is not parallel,
// because digitemp has a short timeout for each echo.
func TestCableDigitemp(t *testing.T) {
	lab.NeedTools(t, "digitemp_DS9097")
	found := func(p *lab.Process) {
		wait.For(t, "digitemp to find the sensor", func() error {
			if !strings.Contains(p.Output(), fmt.Sprintf("%X", oneWireROM)) {
				return fmt.Errorf("it has printed %q", p.Output())
			}
			return nil
		})
	}

	control := lab.NewUART(t, 0, new(oneWireBus).answer)
	found(lab.RunWithUARTs(t, nil, []*lab.UART{control}, "digitemp_DS9097", "-w", "-s", control.Path))

	cfg := newCableConfig(t)
	cfg.device = new(oneWireBus).answer
	_, host := newCableLab(t, cfg, cable.PTY, nil)
	host.MustRun("accept", cableDevice) // otherwise the first session waits for a disk write
	found(lab.Run(t, nil, "digitemp_DS9097", "-w", "-s", host.link()))
}

// TestCableGpsd checks that `serialspan run` works with gpsd, which drops root privileges before it opens its
// port.
func TestCableGpsd(t *testing.T) {
	t.Parallel()
	lab.NeedTools(t, "gpsd")
	l, host := newCableLab(t, newCableConfig(t), cable.Run, nil)
	group, err := user.LookupGroup("dialout")
	if err != nil {
		t.Fatal(err)
	}
	gid, _ := strconv.Atoi(group.Gid)
	control := lab.NewUART(t, 0, l.cfg.device)
	if err := os.Chown(control.Path, 0, gid); err != nil { // as udev does
		t.Fatal(err)
	}
	lab.RunWithUARTs(t, l.owner.Host(), []*lab.UART{control}, "gpsd", "-N", control.Path)
	awaitGpsdFix(t, l.owner.Host(), control)
	lab.Run(t, host.Host(), l.cfg.serialspan, "run", "--socket", host.Socket(), cableDevice, "--", "gpsd", "-N", "{}")
	awaitGpsdFix(t, host.Host(), l.uart())
}

// awaitGpsdFix sends a position from the receiver until the host's gpsd reports it.
func awaitGpsdFix(t *testing.T, host *lab.Host, receiver *lab.UART) {
	t.Helper()
	var conn net.Conn
	wait.For(t, "gpsd on "+host.Name, func() error {
		return host.Do(func() (err error) {
			conn, err = net.Dial("tcp4", "127.0.0.1:2947")
			return err
		})
	})

	var reader sync.WaitGroup
	defer reader.Wait()
	defer conn.Close()
	fmt.Fprintln(conn, `?WATCH={"enable":true,"json":true}`)
	reports := &lab.Process{}
	reader.Go(func() { _, _ = bufio.NewReader(conn).WriteTo(reports) })

	second := 0
	wait.For(t, "a position from gpsd on "+host.Name, wait.Every(200*time.Millisecond, func() error {
		second++
		sentence, sum := fmt.Sprintf("GPRMC,12%02d%02d,A,5230.000,N,01315.000,E,0.0,0.0,010126,,", second/60, second%60), byte(0)
		for _, b := range []byte(sentence) {
			sum ^= b
		}
		fmt.Fprintf(receiver, "$%s*%02X\r\n", sentence, sum)
		if !strings.Contains(reports.Output(), `"lat":52.5`) {
			return fmt.Errorf("it has reported %q", reports.Output())
		}
		return nil
	}))
}
