// Package zigbeestick simulates Silicon Labs (EZSP 13 over ASH) and Texas Instruments (ZNP) Zigbee coordinators,
// for tests with real host software. It imports no product code, so it cannot share the product's bugs.
//
// Each stick's network has locks that accept commands, and a meter that sends numbered reports. Tests identify a
// command by putting "#N#" in its payload. A Silicon Labs stick also has a switch, which joins once the host permits
// it, and which the host can interview. UART transmission time is not simulated.
//
// The package starts no goroutines. The caller must run Stick.Run.
package zigbeestick

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"os"
	"regexp"
	"slices"
	"strconv"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// Chip is the maker of a stick's radio chip.
type Chip string

// The simulated chips.
const (
	SiliconLabs Chip = "Silicon Labs"
	TI          Chip = "TI"
)

// What is the kind of an Event.
type What string

// The events of a stick.
const (
	Reset    What = "reset"    // the host has reset the stick
	GaveUp   What = "gave up"  // the stick got no acknowledgement, and needs a reset
	Reported What = "reported" // the meter has sent report N, even if the stick then dropped it
	Unlocked What = "unlocked" // the stick has carried out command N
	Switched What = "switched" // the switch has carried out a command: N is 1 for on, and 0 for off

	// The stick only records these requests, and carries on as before.
	Erased     What = "erased"     // the host has asked to leave the network, or to form a new one
	Bootloader What = "bootloader" // the host has asked to start the bootloader
)

// Event records something that happened on the stick. At uses the same clock as Now.
type Event struct {
	What What
	N    int
	At   time.Duration
}

// Now reads the monotonic clock that all processes of the machine share.
func Now() time.Duration {
	var t unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_MONOTONIC, &t) // fails only for an unknown clock
	return time.Duration(t.Nano())
}

// meterAddress is where the meter's reports come from. Once the switch has joined, the meter is part of it, because
// ZHA ignores devices that it has not interviewed.
const meterAddress = 0x2000

// The profiles of the Zigbee Device Object, and of the Zigbee Cluster Library's commands.
const deviceProfile, homeAutomation = 0x0000, 0x0104

// packet is a radio message to or from the device with this address.
type packet struct {
	address, profile, cluster uint16
	message                   []byte
}

// endpoint returns the number of the endpoint, which is the same at both ends.
func (p packet) endpoint() byte {
	if p.profile == deviceProfile {
		return 0
	}
	return 1
}

func u16(n uint16) []byte { return binary.LittleEndian.AppendUint16(nil, n) }

// firmware implements one chip's protocol. It writes its output and events to a board.
type firmware interface {
	// receive handles bytes from the host.
	receive(p []byte)
	// hear handles a radio message from a device.
	hear(from packet)
	// work does any work that is due. It returns when to call it next, or 0 if no timer is pending.
	work() time.Duration
	// isIdle reports whether the stick has nothing to send and is not waiting for an acknowledgement.
	isIdle() bool
}

// board holds what outlasts a firmware's reset: the clock, the serial output, the event log and the switch.
type board struct {
	wallSwitch wallSwitch
	reports    int  // the number of the meter's last report
	sequence   byte // the ZCL sequence number of the last report

	now    time.Duration
	output []byte
	events []Event
}

func (b *board) note(what What, n int) { b.events = append(b.events, Event{what, n, b.now}) }

var commandNumber = regexp.MustCompile(`#(\d+)#`)

// unlock records an Unlocked event if the message contains a command number.
func (b *board) unlock(message []byte) {
	if found := commandNumber.FindSubmatch(message); found != nil {
		n, _ := strconv.Atoi(string(found[1]))
		b.note(Unlocked, n)
	}
}

// Stick is one coordinator. Its methods are safe for concurrent use.
type Stick struct {
	mu         sync.Mutex
	board      board
	firmware   firmware
	interval   time.Duration // time between reports; 0 disables them
	nextReport time.Duration
}

// New returns a stick whose meter sends no reports.
func New(chip Chip) *Stick {
	s := &Stick{}
	s.firmware = &znp{board: &s.board}
	if chip == SiliconLabs {
		s.firmware = &ash{board: &s.board, state: failed}
	}
	return s
}

// SetRate sets how many reports the meter sends in a second.
func (s *Stick) SetRate(perSecond int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.interval, s.nextReport = 0, Now()
	if perSecond > 0 {
		s.interval = time.Second / time.Duration(perSecond)
	}
}

// Operate turns the switch on or off by hand, which it reports.
func (s *Stick) Operate(isOn bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.board.wallSwitch.isOn = isOn
	s.firmware.hear(s.board.report(onOffCluster, onOffAttribute))
}

// LosePower makes a Silicon Labs stick refuse the host's frames until the next reset. It keeps its network.
func (s *Stick) LosePower() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.firmware = &ash{board: &s.board, state: failed}
}

// Events returns all events so far, oldest first.
func (s *Stick) Events() []Event {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clip(s.board.events)
}

// IsIdle reports whether the stick has nothing to send, and waits for no acknowledgement.
func (s *Stick) IsIdle() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.firmware.isIdle()
}

// Line is the stick's end of its serial line.
type Line interface {
	io.ReadWriter
	SetDeadline(time.Time) error
}

// longestWait is the maximum delay before Run notices SetRate, Operate or a cancelled context.
const longestWait = 250 * time.Millisecond

// Run simulates the stick until ctx is done or the line fails.
func (s *Stick) Run(ctx context.Context, line Line) error {
	buffer, n := make([]byte, 4096), 0
	for ctx.Err() == nil {
		output, wait := s.step(Now(), buffer[:n])
		var err error
		if len(output) > 0 {
			_ = line.SetDeadline(time.Now().Add(5 * time.Second)) // if it fails, so does Write
			_, err = line.Write(output)
		}

		n = 0
		if err == nil {
			_ = line.SetDeadline(time.Now().Add(wait))
			n, err = line.Read(buffer)
		}
		if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
			return err
		}
	}
	return nil
}

// step processes input from the host. It returns the stick's output, and how long to wait before the next step.
func (s *Stick) step(now time.Duration, input []byte) (output []byte, wait time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.board.now, s.board.output = now, nil
	s.firmware.receive(input)
	wait = longestWait
	if s.interval > 0 {
		for ; s.nextReport <= now; s.nextReport += s.interval {
			s.report()
		}
		wait = min(wait, s.nextReport-now)
	}
	if due := s.firmware.work(); due > 0 {
		wait = min(wait, due-now)
	}
	return s.board.output, max(wait, time.Millisecond)
}

// report sends the meter's next report, with its sequence number in the 48-bit "current summation" attribute.
func (s *Stick) report() {
	s.board.reports++
	s.board.note(Reported, s.board.reports)
	report := s.board.report(meteringCluster, summationAttribute)
	if !s.board.wallSwitch.hasJoined {
		report.address = meterAddress
	}
	s.firmware.hear(report)
}
