package manual

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/recipe"
	"github.com/serialspan/serialspan/tests/wait"
)

// firstReading is the power in watts that the manual's transcripts show.
const firstReading = 424

// smartMeter is plugged into shed, and sends ten telegrams a second.
type smartMeter struct {
	shed     *recipe.Host
	isRising atomic.Bool  // each reading is one watt above the previous one
	watts    atomic.Int64 // the latest reading
}

// publishSmartMeter starts both hosts, and runs the recipe's publish command.
func publishSmartMeter(t *testing.T, r *recipe.Recipe) (m *smartMeter, server *recipe.Host) {
	m = &smartMeter{shed: r.NewHost("shed")}
	m.watts.Store(firstReading)
	cable := lab.NewTTY(t)
	m.shed.Plug("ttyUSB0", cable.Path, recipe.FTDI, "P1 cable")
	m.shed.Launch()
	server = r.NewHost("server").Launch()
	r.Run("publish")

	var sending sync.WaitGroup
	sending.Go(func() {
		for t.Context().Err() == nil {
			if m.isRising.Load() {
				m.watts.Add(1)
			}
			// The write fails when the test ends.
			_, _ = fmt.Fprintf(cable, "/LAB5\\meter\r\n\r\n1-0:1.7.0(%06.3f*kW)\r\n!\r\n", float64(m.watts.Load())/1000)
			lab.Pass(t, 100*time.Millisecond)
		}
	})
	t.Cleanup(func() {
		_ = cable.SetDeadline(time.Now())
		sending.Wait()
	})

	server.WaitDevice("meter")
	return m, server
}

// wantEachReadingOfAnOutage cuts the network for longer than the default hold time. No program may miss a reading.
func (m *smartMeter) wantEachReadingOfAnOutage(t *testing.T, programs ...io.Reader) {
	var scanners []*bufio.Scanner
	for _, program := range programs {
		lines := bufio.NewScanner(program)
		nextReading(t, lines) // the program has its session
		scanners = append(scanners, lines)
	}

	m.isRising.Store(true)
	m.shed.Recipe.Network.CutOff(t, m.shed.Namespace, lab.Drop, 25*time.Second)

	last := m.watts.Load() + 10
	for i, lines := range scanners {
		for previous := int64(firstReading); previous < last; {
			reading := nextReading(t, lines)
			if isSteady := previous == firstReading && reading == previous; !isSteady && reading != previous+1 {
				t.Fatalf("program %d got %d W after %d W, want every reading", i, reading, previous)
			}
			previous = reading
		}
	}
}

// nextReading returns the watts of the next line that has a reading.
func nextReading(t *testing.T, lines *bufio.Scanner) int64 {
	t.Helper()
	for lines.Scan() {
		var kilowatts, watts int64
		if _, err := fmt.Sscanf(lines.Text(), "1-0:1.7.0(%d.%d*kW)", &kilowatts, &watts); err == nil {
			return 1000*kilowatts + watts
		}
	}
	t.Fatalf("the readings have ended: %v", lines.Err())
	return 0
}

// playMeterScript runs the page's Python script with Debian's pyserial, through an outage.
func playMeterScript(t *testing.T, r *recipe.Recipe) {
	meter, server := publishSmartMeter(t, r)
	r.Run("attach")
	server.Install("python3", "/usr/bin/python3")
	server.Save("meter.py", r.Texts("python")[0])

	step := r.Next("meter.py")
	script := r.Shells[step.Machine](step.Command)
	script.Stderr = t.Output()
	output, err := script.StdoutPipe()
	if err == nil {
		err = script.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = script.Wait() }) // the end of the test kills it

	var printed strings.Builder
	meter.wantEachReadingOfAnOutage(t, io.TeeReader(output, &printed))
	step.Output = "…" + step.Output // the first reading repeats until the script has printed it
	if err := step.Compare(printed.String()); err != nil {
		t.Error(err)
	}
}

// playMeter reads a meter from three programs at once, two of them over TCP, through an outage.
func playMeter(t *testing.T, r *recipe.Recipe) {
	meter, server := publishSmartMeter(t, r)
	r.Run("attach")
	r.Run("attach")
	r.Run("grep")

	address := r.Quoted("`socket://(.*?):(.*?)`")
	link := r.Quoted("serial port \\| Use `(.*?)`")[0]
	server.WaitAttachment(link, client.AttachmentReady) // wait until the agent has noticed that grep exited
	programs := []lab.End{server.Open(link)}
	for range 2 {
		var conn net.Conn
		if err := server.Namespace.Do(func() (err error) {
			conn, err = net.Dial("tcp", net.JoinHostPort(address[0], address[1]))
			return err
		}); err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		programs = append(programs, conn)
	}

	for _, program := range programs {
		_ = program.SetDeadline(time.Now().Add(wait.Limit))
	}
	meter.wantEachReadingOfAnOutage(t, programs[0], programs[1], programs[2])
}
