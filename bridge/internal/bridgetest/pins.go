package bridgetest

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/chans"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
)

// memPins holds the modem lines and break state of a Port. The zero value is a port without modem lines.
type memPins struct {
	there   bool          // the port has modem lines
	delay   time.Duration // how long Modem takes to return
	on      line.ModemLines
	history []string  // see Happened
	began   time.Time // when the port was opened
	edges   chan struct{}
	spec    publish.PortSpec
}

// ErrNoPins is returned by a port that has no modem lines.
var ErrNoPins = errors.New("no modem lines")

// WasOpened reports whether the owner has opened the port.
func (p *Port) WasOpened() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.pins.edges != nil
}

// Opened simulates a driver opening the port: it discards earlier input and applies spec.
func (p *Port) Opened(spec publish.PortSpec) {
	p.FromDevice.clear()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.pins.spec, p.pins.edges = spec, make(chan struct{}, 1)
	if !spec.Line.IsZero() {
		p.line = spec.Line
	}
	if spec.Path == Pinned.Path {
		p.pins.there, p.pins.began = true, time.Now()
		p.pins.on = line.CTS
	}
}

func (p *Port) note(format string, args ...any) {
	p.pins.history = append(p.pins.history, fmt.Sprintf("%v ", time.Since(p.pins.began))+fmt.Sprintf(format, args...))
}

// SetModem sets the modem output lines selected by mask.
func (p *Port) SetModem(mask, on line.ModemLines) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.pins.there {
		return ErrNoPins
	}
	if p.fault != nil {
		return p.fault
	}
	p.pins.on = p.pins.on&^mask | on&mask
	p.note("%v", p.pins.on&line.ModemOutputs)
	return nil
}

// SetBreak begins or ends a break.
func (p *Port) SetBreak(to line.Drive) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.pins.there {
		return ErrNoPins
	}
	p.note("break %v", to)
	return nil
}

// Modem returns the modem lines that are on.
func (p *Port) Modem() (line.ModemLines, error) {
	p.mu.Lock()
	there, on, delay := p.pins.there, p.pins.on, p.pins.delay
	p.mu.Unlock()
	if !there {
		return 0, ErrNoPins
	}
	if delay > 0 {
		<-time.After(delay)
	}
	return on, nil
}

// DelayModem makes Modem return after a delay, like a USB adapter.
func (p *Port) DelayModem(by time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.pins.delay = by
}

// Drive makes the device switch a modem input on or off.
func (p *Port) Drive(input line.ModemLines, on bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.pins.on &^= input
	if on {
		p.pins.on |= input
	}
	chans.Signal(p.pins.edges)
}

// WatchModem calls changed immediately, and again whenever an input changes.
func (p *Port) WatchModem(ctx context.Context, changed func(line.ModemLines)) error {
	for {
		on, err := p.Modem()
		if err != nil {
			return err
		}
		changed(on)
		if !chans.Wait(ctx, p.pins.edges) {
			return nil
		}
	}
}

// Queued returns the number of bytes that the device has not read yet.
func (p *Port) Queued() (int, error) {
	p.mu.Lock()
	hidesQueue := p.hidesQueue
	p.mu.Unlock()

	p.ToDevice.mu.Lock()
	defer p.ToDevice.mu.Unlock()
	if hidesQueue {
		return 0, p.ToDevice.err
	}
	return len(p.ToDevice.buf), p.ToDevice.err
}

// Happened returns the timestamped changes of the outputs since the port was opened, such as "0s dtr+rts" and
// "250ms break on".
func (p *Port) Happened() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return append([]string(nil), p.pins.history...)
}

// Pinned is a device whose port has modem lines.
var Pinned = USB("/dev/ttyUSB9", "303a", "1001", "S9", "2-1")

// Boards are profiles for tests. The first matches Pinned.
var Boards = []profile.Profile{
	{
		Name: "esp32", Title: "a board", Kind: "board", Matches: []profile.Match{{VID: "303a", PID: "1001"}},
		Line: line.Settings{Baud: 74880, DataBits: 8}, DTR: line.DriveOff, RTS: line.DriveOff,
		Busy: profile.BusyRefuse, Hold: 7 * time.Second, MaxStale: 1500 * time.Millisecond,
		Recipes: []profile.Recipe{{Name: "bootloader", Steps: []profile.Step{
			{DTR: line.DriveOff, RTS: line.DriveOn, Wait: 100 * time.Millisecond},
			{DTR: line.DriveOn, RTS: line.DriveOff, Wait: 50 * time.Millisecond},
			{DTR: line.DriveOff},
		}}},
		Sources: []string{"test"},
	},
	{Name: "any", Title: "a chip", Kind: profile.KindSerial, Generic: true, Matches: []profile.Match{{VID: "10c4"}},
		Line: line.Settings{Baud: 9600, DataBits: 8}, Sources: []string{"test"}},
}

// Spec returns the spec that the port was opened with.
func (p *Port) Spec() publish.PortSpec {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.pins.spec
}
