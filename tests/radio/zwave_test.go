package radio

import (
	"bytes"
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/internal/clusters"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/nodejs"
	"github.com/serialspan/serialspan/tests/internal/zwavetest"
)

// TestZWave runs the real Z-Wave JS driver against a stick on another host. The stick is Z-Wave JS's mock
// controller.
//
//	zwave_driver.cjs ─ PTY or TCP ─ agent consumer ═══ agent edge ─ PTY ─ pump ─ TCP ─ zwave_stick.cjs
//
// As a control, the driver first uses the stick directly, without SerialSpan.
func TestZWave(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	lab.NeedTools(t, "node", "npm")
	modules := nodejs.Modules(t)
	c := &clusters.ThreeHosts{Network: lab.NewNetwork(t, "edge", "consumer", "third"), Secret: lab.NewSecret(t)}
	edge, consumer := c.Network.Host("edge"), c.Network.Host("consumer")
	stick := zwavetest.StartStick(t, edge, modules, 5555)

	if !t.Run("without us", func(t *testing.T) { driveStick(t, edge, modules, stick.Path, 5) }) {
		return
	}

	c.Start(t, "garage-zwave", stick.Path)
	t.Run("PTY", func(t *testing.T) {
		link := c.AttachPTY(t, "garage-zwave")
		driveStick(t, consumer, modules, link, 50)
		c.Consumer.MustRun("detach", link)
		c.Consumer.WaitDevice("garage-zwave")
	})
	t.Run("TCP", func(t *testing.T) {
		address := c.AttachTCP(t, "garage-zwave")
		driveStick(t, consumer, modules, "tcp://"+address, 50)
	})
}

// driveStick runs zwave_driver.cjs on the host against the stick at path and fails
// the test unless every write was answered.
func driveStick(t *testing.T, host *lab.Host, modules, path string, writes int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	dir := t.TempDir()
	cmd := nodejs.Command(ctx, t, host, modules, "zwave_driver.cjs", path, dir, fmt.Sprint(writes))
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("zwave_driver.cjs %s: %v\n%s\n%s", path, err, stderr.Bytes(), zwavetest.DriverLog(dir))
	}

	got := zwavetest.DriverResult(t, string(out))
	if got.Writes != writes || got.InterviewStage != "Complete" || len(got.Errors) > 0 {
		t.Errorf("zwave_driver.cjs %s: %+v; want %d writes, interview Complete, no errors\n%s", path, got, writes, zwavetest.DriverLog(dir))
	}
	if naks, known := got.Statistics["NAK"]; naks != 0 || !known {
		t.Errorf("zwave_driver.cjs %s: NAK count = %d (reported: %t), want 0\n%s", path, naks, known, zwavetest.DriverLog(dir))
	}
	t.Logf("driver ready after %d ms, interview completed after %d ms, %d writes in %d ms; %v",
		got.DriverReadyMs, got.InterviewMs, got.Writes, got.TotalMs-got.InterviewMs, got.Statistics)
}
