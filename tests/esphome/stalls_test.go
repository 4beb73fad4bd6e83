package esphome

import (
	"bytes"
	"io"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/internal/esphometest"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestProxyStalls checks that a stall of the network counts as a gap, and that a pause of the agent does not.
func TestProxyStalls(t *testing.T) {
	t.Parallel()
	esphometest.Firmware(t)
	link, logger := filepath.Join(t.TempDir(), "logger"), lab.NewTTY(t)
	s := newSite(t, lab.Settings{"device": "logger", "pty": link})
	esp := esphometest.Start(t, s.esp, map[esphometest.Port]string{esphometest.RS485: logger.Path})
	s.shed.MustRun("publish", esp.Address(esphometest.RS485), "--name", "logger", "--line", "19200", "--hold", "1m", "--key-file", esp.KeyFile)
	s.server.WaitDevice("logger")

	app := lab.OpenTTY(t, link)
	var got lab.Buffer
	var running sync.WaitGroup
	running.Go(func() { _, _ = io.Copy(&got, app) })
	running.Go(func() {
		for t.Context().Err() == nil {
			_, _ = logger.Write(bytes.Repeat([]byte{'.'}, 300))
			lab.Pass(t, 300*time.Millisecond)
		}
	})
	t.Cleanup(func() {
		_, _ = app.SetDeadline(time.Unix(1, 0)), logger.SetDeadline(time.Unix(1, 0))
		running.Wait()
	})

	flow := func(n int) {
		before := len(got.String())
		wait.Until(t, "the logger's data", func() bool { return len(got.String()) > before+n })
	}
	hasGap := func() bool { return strings.Contains(s.shed.MustRun("events"), "from the device") }

	flow(1000)
	resume := s.shed.Stall()
	lab.Pass(t, 8*time.Second)
	resume()
	if flow(10_000); hasGap() {
		t.Errorf("a pause of the agent was reported as a gap:\n%s", s.shed.MustRun("events"))
	}

	s.network.CutOff(t, s.esp, lab.Drop, 12*time.Second)
	wait.Until(t, "the gap of the outage", hasGap)
}

// TestProxyAfterOwnCrash checks that a new process frees the port that its predecessor's connection still holds.
func TestProxyAfterOwnCrash(t *testing.T) {
	t.Parallel()
	esphometest.Firmware(t)
	s := newSite(t)
	esp := esphometest.Start(t, s.esp, nil)
	s.shed.MustRun("publish", esp.Address(esphometest.RS485), "--name", "meter", "--key-file", esp.KeyFile)
	logged := len(esp.Log())

	mend := s.network.Cut(t, s.esp, lab.Drop)
	lab.Pass(t, 8*time.Second) // a connection that may be kept then ends with a reset, which the kernel does not repeat
	s.shed.Kill()
	mend()
	if strings.Contains(esp.Log()[logged:], "Reading failed") {
		t.Fatal("the firmware has noticed the end of the old connection, so the test shows nothing")
	}
	s.shed.Start()
	s.shed.WaitControl()

	// The device's ping would end the old connection after a minute.
	wait.Within(t, "the port", 30*time.Second, func() error {
		_, err := s.shed.Run("replug", "meter")
		return err
	})
}
