package bridge_test

import (
	"bytes"
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/internal/incident"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
)

// ttyBufferSize is how many bytes a bridgetest.Port buffers.
const ttyBufferSize = 4096

// loggerFixture publishes a device named "logger", whose bytes are lost while its port's buffer is full.
type loggerFixture struct {
	*bridgetest.Fixture
	rule profile.Rule
	path string
	sent []byte // all bytes that the logger has sent, including the lost ones

	mu        sync.Mutex
	incidents []incident.Incident // of the owner
}

// withLoggerAt runs play with a logger at the given tty. It sets the name and match of rule, and 9600n81 if the rule has
// no line settings.
func withLoggerAt(t *testing.T, path string, rule profile.Rule, play func(*testing.T, *loggerFixture)) {
	synctest.Test(t, func(t *testing.T) {
		rule.Name, rule.Match.VID = "logger", "0403"
		if rule.Line == (line.Settings{}) {
			rule.Line = line.Settings{Baud: 9600, DataBits: 8}
		}

		f := &loggerFixture{rule: rule, path: path}
		config := publish.Config{Policy: profile.Policy{Rules: []profile.Rule{rule}}, Report: f.note}
		f.Fixture = bridgetest.NewFixture(t, config, bridgetest.USB(path, "0403", "6001", "L1", "1-1"))
		defer f.Close()

		time.Sleep(time.Second)
		play(t, f)
	})
}

func withLogger(t *testing.T, rule profile.Rule, play func(*testing.T, *loggerFixture)) {
	withLoggerAt(t, "/dev/ttyUSB0", rule, play)
}

func (f *loggerFixture) note(i incident.Incident) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.incidents = append(f.incidents, i)
}

func (f *loggerFixture) incidentsOf(kind incident.Kind) []incident.Incident {
	synctest.Wait()
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(f.incidents), func(i incident.Incident) bool { return i.Kind != kind })
}

func (f *loggerFixture) setHold(hold time.Duration) {
	f.rule.Hold = hold
	f.Update(profile.Policy{Rules: []profile.Rule{f.rule}})
	synctest.Wait()
}

// beginOutage makes the network drop everything, without closing any stream.
func (f *loggerFixture) beginOutage() {
	f.Set(func() { f.Down = true })
	f.Freeze()
}

// endOutage restores the network, and waits until the consumers have reconnected.
func (f *loggerFixture) endOutage() {
	f.Cut()
	f.Set(func() { f.Down = false })
	f.Changed()
	time.Sleep(3 * time.Second)
}

// send makes the logger send the given number of bytes each second, for the duration d.
func (f *loggerFixture) send(perSecond int, d time.Duration) {
	const chunkSize = 960
	tty := f.Port(f.path).FromDevice

	for range perSecond * int(d.Seconds()) / chunkSize {
		chunk := bridgetest.Noise(uint64(len(f.sent)/chunkSize), chunkSize)
		f.sent = append(f.sent, chunk...)
		_, _ = tty.Write(chunk[:min(chunkSize, ttyBufferSize-tty.Len())])
		time.Sleep(time.Second * chunkSize / time.Duration(perSecond))
	}
}

// loggerProgram is a program that stores the logger's bytes. It is a link.Sink.
type loggerProgram struct {
	*use.Use
	reading barrier // shut while the program does not read

	mu       sync.Mutex
	received bytes.Buffer
	isHungUp bool
}

// start starts a program on the given host. Its use gets the configuration that change leaves, if change is not nil.
func (f *loggerFixture) start(host byte, o use.Options, change func(*use.Config)) *loggerProgram {
	config := f.Uses(host, session.DefaultHold)
	if change != nil {
		change(&config)
	}

	p := new(loggerProgram)
	o.Device, o.Kind = "logger", "pty"
	p.Use = use.New(&config, f.Logger("consumer"), p, use.NewMemory(session.TakeNormal), o)
	p.Start(f.Ctx, &f.Running, func(error) {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.isHungUp = true
	})
	time.Sleep(time.Second)
	return p
}

func (f *loggerFixture) open() *loggerProgram { return f.start(1, use.Options{}, nil) }

func (p *loggerProgram) TryWrite([]byte) (int, error)           { return 0, nil }
func (p *loggerProgram) SetWriteDeadline(time.Time) error       { return nil }
func (p *loggerProgram) Apply(context.Context, session.Control) {}
func (p *loggerProgram) Purge(uint64)                           {}

func (p *loggerProgram) Write(b []byte) (int, error) {
	p.reading.pass()
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.received.Write(b)
}

func (p *loggerProgram) got() []byte {
	synctest.Wait()
	p.mu.Lock()
	defer p.mu.Unlock()
	return bytes.Clone(p.received.Bytes())
}

func (p *loggerProgram) wantHungUp(t *testing.T, want bool) {
	t.Helper()
	synctest.Wait()
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.isHungUp != want {
		t.Fatalf("hung up = %v, want %v", p.isHungUp, want)
	}
}

// wantEverything checks that the program is still running, and has received all of the logger's bytes without a gap.
func (f *loggerFixture) wantEverything(t *testing.T, p *loggerProgram) {
	t.Helper()
	p.wantHungUp(t, false)
	if got := p.got(); !bytes.Equal(got, f.sent) {
		t.Errorf("the program received %d bytes, want exactly the %d that the logger sent", len(got), len(f.sent))
	}
	f.wantGaps(t, p, 0)
}

func (f *loggerFixture) wantGaps(t *testing.T, p *loggerProgram, want int) {
	t.Helper()
	if events := f.incidentsOf(incident.Gap); len(events) != want {
		t.Errorf("the owner has recorded the gaps %+v, want %d", events, want)
	}
	if got := p.Status().Gaps; got != want {
		t.Errorf("the consumer has counted %d gaps, want %d", got, want)
	}
}
