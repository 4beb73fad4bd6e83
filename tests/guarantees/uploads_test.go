package guarantees

import (
	"bufio"
	"fmt"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

const (
	uploadLines = 10_000
	// lineFormat gives lines of 40 bytes.
	lineFormat = "G1 N%05d X100.000 Y100.000 E12.3456789\n"
	// slowLineTime is how long a device takes for a line at 115200 baud.
	slowLineTime = 3500 * time.Microsecond
)

// trialUpload is a program that sends a file through a PTY, with its slow device.
type trialUpload struct {
	trial     *trial
	name      string
	maxStale  time.Duration
	isGateway bool // the device is behind ser2net

	tty    *lab.TTY
	isSlow atomic.Bool

	mu      sync.Mutex
	arrived int   // the number of lines that have arrived before the first wrong one
	err     error // describes that line
}

// rule plugs the device in, and returns its rule.
func (u *trialUpload) rule(port int) lab.Settings {
	u.tty = lab.NewTTY(u.trial.t)
	rule := lab.Settings{"name": u.name, "hold": "2m", "max_stale": u.maxStale.String()}
	if u.isGateway {
		rule["connect"] = u.trial.startGateway(u.tty.Path, port)
	} else {
		rule["match"] = lab.Settings{"path": u.tty.Path}
	}
	return rule
}

// start begins the upload. The device first accepts nothing for the duration stall.
func (u *trialUpload) start(stall time.Duration) {
	t, desk := u.trial.t, u.trial.desk
	link := filepath.Join(desk.Dir, u.name)
	desk.WaitDevice(u.name)
	desk.MustRun("attach", u.name, "--pty", link)

	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	t.Cleanup(u.tty.Unplug)
	port := lab.OpenTTY(t, link)
	desk.WaitAttachment(link, client.AttachmentConnected)

	var file []byte
	for i := range uploadLines {
		file = fmt.Appendf(file, lineFormat, i)
	}
	running.Go(func() { _, _ = port.Write(file) }) // an error shows as missing lines
	running.Go(func() { u.readLines(stall) })
}

func (u *trialUpload) readLines(stall time.Duration) {
	time.Sleep(stall)
	for lines, i := bufio.NewReader(u.tty), 0; ; i++ {
		line, err := lines.ReadString('\n')
		if err != nil {
			return
		}
		if u.isSlow.Load() {
			time.Sleep(slowLineTime)
		}

		u.mu.Lock()
		if want := fmt.Sprintf(lineFormat, i); u.err == nil && line != want {
			u.err = fmt.Errorf("LOST: %s (max_stale %v): the device received %q at %v, want %q", u.name, u.maxStale, line, u.trial.now(), want)
		} else if u.err == nil {
			u.arrived++
		}
		u.mu.Unlock()
	}
}

// awaitWhole fails the test unless the device gets every line.
func (u *trialUpload) awaitWhole() {
	u.isSlow.Store(false)
	wait.Within(u.trial.t, "the end of "+u.name, recoveryLimit, func() error {
		u.mu.Lock()
		defer u.mu.Unlock()
		if u.err == nil && u.arrived < uploadLines {
			return fmt.Errorf("LOST: %d of %d lines have arrived", u.arrived, uploadLines)
		}
		return nil
	})

	u.mu.Lock()
	defer u.mu.Unlock()
	if u.err != nil {
		u.trial.t.Error(u.err)
	}
}

// planUploads creates two uploads for the time before the faults, and one for the faults.
func (tr *trial) planUploads() {
	tr.calmUploads = []*trialUpload{
		{trial: tr, name: "upload-direct", maxStale: time.Second},
		{trial: tr, name: "upload-gateway", maxStale: time.Second, isGateway: true},
	}
	tr.roughUpload = &trialUpload{trial: tr, name: "upload-rough", maxStale: 9 * time.Second}
	tr.roughUpload.isSlow.Store(true)
}

// runCalmUploads checks that neither a slow link nor a device that stalls for longer than the limit costs any data.
func (tr *trial) runCalmUploads() {
	for _, u := range tr.calmUploads {
		u.start(3 * time.Second)
	}
	for _, u := range tr.calmUploads {
		u.awaitWhole()
	}
}

// checkRoughUpload checks that the upload has survived the faults, unless one of them may lose data or was too long.
func (tr *trial) checkRoughUpload() {
	u := tr.roughUpload
	if !tr.faults.has(shedRestart, shedCrash, deskCrash) && tr.faults.longestInterruption() < u.maxStale {
		u.awaitWhole()
	}
}
