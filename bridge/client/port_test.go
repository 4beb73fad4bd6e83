package client_test

import (
	"context"
	"errors"
	"net"
	"reflect"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.bug.st/serial"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/identity"
)

// openPort opens a device of f as a port.
func openPort(f *bridgetest.Fixture, device string, o client.PortOptions) *client.Port {
	f.T.Helper()
	p, err := f.Consumer(1, 0).Open(device, o)
	if err != nil {
		f.T.Fatal(err)
	}
	return p
}

// gaps collects the gaps that a port reports.
type gaps struct {
	mu  sync.Mutex
	all []client.PortEvent
}

func (g *gaps) tell(e client.PortEvent) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if e.Kind == client.PortGap {
		g.all = append(g.all, e)
	}
}

func (g *gaps) want(t *testing.T, want ...client.PortEvent) {
	t.Helper()
	synctest.Wait()
	g.mu.Lock()
	defer g.mu.Unlock()
	for i := range want {
		want[i].Kind = client.PortGap
	}
	if !reflect.DeepEqual(g.all, want) {
		t.Errorf("have the gaps %+v, want %+v", g.all, want)
	}
}

// TestOpenPort: data, settings and modem lines reach the device, in order.
func TestOpenPort(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := bridgetest.NewFixture(t, publish.Config{Policy: profile.Policy{Publish: profile.PublishAll}}, bridgetest.Pinned)
		defer f.Close()
		p := openPort(f, f.Device("garage-serial").Name, client.PortOptions{Mode: &serial.Mode{BaudRate: 9600}})
		port := f.Port(bridgetest.Pinned.Path)
		if port.Line().Baud != 9600 {
			t.Errorf("settings after the open = %v, want 9600 baud", port.Line())
		}
		synctest.Wait()
		known, on := p.Modem()
		if known == 0 {
			t.Error("Modem reports no known lines")
		}
		if !on.Has(line.CTS) || on.Has(line.DSR) {
			t.Errorf("modem lines = %v, want CTS on and DSR off", on)
		}
		if got := p.Line(); got.Baud != 9600 {
			t.Errorf("Line = %v, want 9600 baud", got)
		}

		if err := errors.Join(p.SetMode(&serial.Mode{BaudRate: 57600}), p.SetDTR(false), p.SetRTS(true), p.Break(250*time.Millisecond)); err != nil {
			t.Fatal(err)
		}
		if port.Line().Baud != 57600 {
			t.Errorf("settings after SetMode = %v, want 57600 baud", port.Line())
		}

		if _, err := p.Write([]byte("x")); err != nil {
			t.Fatal(err)
		}
		if err := p.Drain(); err != nil || port.ToDevice.Len() != 1 || port.Line().Baud != 57600 {
			t.Errorf("Drain = %v, and the device has %d bytes at %v, want 1 byte at 57600 baud", err, port.ToDevice.Len(), port.Line())
		}

		_, _ = port.FromDevice.Write([]byte("old"))
		synctest.Wait()
		if err := p.ResetInputBuffer(); err != nil {
			t.Fatal(err)
		}
		_, _ = port.FromDevice.Write([]byte("new"))
		if b, err := bridgetest.ReadExactly(p, 3); err != nil || string(b) != "new" {
			t.Errorf("read %q, %v after ResetInputBuffer, want new", b, err)
		}

		if err := p.Close(); err != nil {
			t.Fatal(err)
		}
		if _, err := p.Write([]byte("x")); !errors.Is(err, net.ErrClosed) {
			t.Errorf("Write after Close = %v, want net.ErrClosed", err)
		}
		if err := p.Drain(); !errors.Is(err, net.ErrClosed) {
			t.Errorf("Drain after Close = %v, want net.ErrClosed", err)
		}
	})
}

// A gap event's Offset is the position in the stream at which data is missing.
func TestPortGapOffset(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := bridgetest.NewFixture(t, publish.Config{}, bridgetest.Zwave)
		defer f.Close()
		var told gaps
		p := openPort(f, "garage-zwave", client.PortOptions{Event: told.tell})
		_, _ = f.Port(bridgetest.Zwave.Path).FromDevice.Write([]byte("before"))
		synctest.Wait()

		f.Unplug()
		time.Sleep(time.Second)
		if note := p.Note(); note == "" {
			t.Error("Note is empty while the device is unplugged")
		}

		f.Plug(bridgetest.Zwave)
		time.Sleep(3 * time.Second)
		_, _ = f.Port(bridgetest.Zwave.Path).FromDevice.Write([]byte("after"))
		synctest.Wait()
		if note := p.Note(); note != "" {
			t.Errorf("Note = %q after the replug, want it empty", note)
		}

		told.want(t, client.PortEvent{Offset: 6, Unknown: true})
		if have, err := bridgetest.ReadExactly(p, 11); err != nil || string(have) != "beforeafter" {
			t.Errorf("read %q, %v, want beforeafter", have, err)
		}
		_ = p.Close()
	})
}

// ResetOutputBuffer works while the device is not reading, and data written afterwards is delivered.
func TestPortPurgeStuck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := bridgetest.NewFixture(t, publish.Config{}, bridgetest.Zwave)
		defer f.Close()
		p := openPort(f, "garage-zwave", client.PortOptions{})

		wrote := make(chan error, 1)
		f.Running.Go(func() {
			_, err := p.Write(make([]byte, 2<<20)) // more than the window
			wrote <- err
		})
		time.Sleep(time.Second) // until all acknowledgements have arrived
		select {
		case err := <-wrote:
			t.Fatalf("Write to a stalled device returned %v, want it to block", err)
		default:
		}

		began := time.Now()
		for written := false; !written; { // the blocked Write refills the buffer after each purge
			if err := p.ResetOutputBuffer(); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			select {
			case err := <-wrote:
				if written = true; err != nil {
					t.Errorf("blocked Write = %v, want nil", err)
				}
			default:
			}
		}
		if err := p.ResetOutputBuffer(); err != nil || time.Since(began) > 0 { // purging must not wait for any timer
			t.Errorf("ResetOutputBuffer = %v after %v, want nil without delay", err, time.Since(began))
		}

		if _, err := p.Write([]byte("after")); err != nil {
			t.Fatal(err)
		}
		if err := p.Drain(); err != nil {
			t.Errorf("drain: %v", err)
		}
		if have, err := bridgetest.ReadExactly(bridgetest.ReadFunc(f.Port(bridgetest.Zwave.Path).ToDevice.Read), 5); err != nil || string(have) != "after" {
			t.Errorf("the device got %q, %v, want only the data written after the purge", have, err)
		}
		_ = p.Close()
	})
}

// A read-only port receives data, but refuses writes and every change to the device.
func TestPortReadOnly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := bridgetest.NewFixture(t, publish.Config{Policy: profile.Policy{Publish: profile.PublishAll}}, bridgetest.Pinned)
		defer f.Close()
		name := f.Device("garage-serial").Name
		p := openPort(f, name, client.PortOptions{ReadOnly: true})

		_, writeErr := p.Write([]byte("x"))
		for what, err := range map[string]error{
			"write": writeErr, "line": p.SetLine(line.Default()), "modem": p.SetDTR(false),
			"break": p.Break(time.Second), "purge": p.ResetOutputBuffer(),
		} {
			if !errors.Is(err, client.Refused) {
				t.Errorf("%s: got %v, want Refused", what, err)
			}
		}

		port := f.Port(bridgetest.Pinned.Path)
		_, _ = port.FromDevice.Write([]byte("hello"))
		if have, err := bridgetest.ReadExactly(p, 5); err != nil || string(have) != "hello" {
			t.Errorf("read %q, %v, want hello", have, err)
		}
		if s := f.Only(); !s.ReadOnly || port.ToDevice.Len() != 0 {
			t.Errorf("session = %+v and the device got %d bytes, want a read-only session and none", s, port.ToDevice.Len())
		}
		_ = p.Close()

		_, err := f.Consumer(2, 0).Open(name, client.PortOptions{ReadOnly: true, Mode: &serial.Mode{}})
		if !errors.Is(err, client.Invalid) {
			t.Errorf("open with ReadOnly and a Mode = %v, want Invalid", err)
		}
	})
}

// TestPortOutlivesCut: requests made during an outage are carried out after it.
func TestPortOutlivesCut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := bridgetest.NewFixture(t, publish.Config{Policy: profile.Policy{Publish: profile.PublishAll}}, bridgetest.Pinned)
		defer f.Close()
		p := openPort(f, f.Device("garage-serial").Name, client.PortOptions{})

		f.Cut()
		f.Set(func() { f.Down = true })
		done := make(chan error, 1)
		f.Running.Go(func() { done <- p.SetLine(line.Settings{Baud: 300, DataBits: 8}) })
		time.Sleep(2 * time.Second)
		if note := p.Note(); note == "" {
			t.Error("Note is empty during an outage")
		}
		select {
		case err := <-done:
			t.Fatalf("SetLine returned %v during the outage, want it to block", err)
		default:
		}

		f.Set(func() { f.Down = false })
		f.Changed()
		if err := <-done; err != nil || f.Port(bridgetest.Pinned.Path).Line().Baud != 300 {
			t.Errorf("SetLine = %v with the device at %v, want nil and 300 baud", err, f.Port(bridgetest.Pinned.Path).Line())
		}
		_ = p.Close()
	})
}

// If the device rejects a request, that same call returns the error, even when the request is repeated.
func TestPortRequestReturnsItsError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := bridgetest.NewFixture(t, publish.Config{Policy: profile.Policy{Publish: profile.PublishAll}}, bridgetest.Pinned)
		defer f.Close()
		p := openPort(f, f.Device("garage-serial").Name, client.PortOptions{})
		for i := range 300 {
			if err := p.Reset("none"); !errors.Is(err, client.Failed) {
				t.Fatalf("Reset %d with an unknown recipe = %v, want Failed", i, err)
			}
			if err := p.SetDTR(false); err != nil {
				t.Fatalf("SetDTR after failed reset %d: %v", i, err)
			}
		}
		_ = p.Close()
	})
}

// Requests wait only for the round trip to the owner, never for a timer.
func TestPortAnsweredAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := bridgetest.NewFixture(t, publish.Config{Policy: profile.Policy{Publish: profile.PublishAll}}, bridgetest.Pinned)
		defer f.Close()
		p := openPort(f, f.Device("garage-serial").Name, client.PortOptions{})
		began := time.Now()
		for _, err := range []error{
			p.SetDTR(false), p.SetLine(line.Settings{Baud: 300, DataBits: 8}), p.Drain(), p.ResetInputBuffer(), p.ResetOutputBuffer(),
		} {
			if err != nil {
				t.Error(err)
			}
		}
		if took := time.Since(began); took > 0 {
			t.Errorf("the requests took %v, want no time on a network without latency", took)
		}
		_ = p.Close()
	})
}

// When a session is lost, the port reports the lost data as gaps at the start of the next session.
func TestPortGapOfLostSession(t *testing.T) {
	for _, test := range []struct {
		name string
		lose func(f *bridgetest.Fixture, p *client.Port)
		want []client.PortEvent
	}{
		{"ended by the owner", func(f *bridgetest.Fixture, _ *client.Port) {
			f.Publisher.EndPeer(identity.NodeID{1}, session.CloseError{Code: session.CodeKicked})
		}, []client.PortEvent{{Unknown: true}}},
		{"owner restarted", func(f *bridgetest.Fixture, p *client.Port) {
			f.Set(func() { f.Down = true })
			f.Cut()
			if _, err := p.Write([]byte("lost")); err != nil {
				t.Error(err)
			}
			f.RestartOwner(publish.Config{})
			f.Set(func() { f.Down = false })
		}, []client.PortEvent{{ToDevice: true, Lost: 4}, {Unknown: true, BothWays: true}}}, // this owner stores no ended sessions
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := bridgetest.NewFixture(t, publish.Config{}, bridgetest.Zwave)
				defer f.Close()
				var told gaps
				p := openPort(f, "garage-zwave", client.PortOptions{Event: told.tell})

				test.lose(f, p)
				time.Sleep(5 * time.Second)
				told.want(t, test.want...)
			})
		})
	}
}

// TestPortNoteOnOutage: an outage causes a PortNote event.
func TestPortNoteOnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := bridgetest.NewFixture(t, publish.Config{}, bridgetest.Zwave)
		defer f.Close()
		notes := make(chan string, 10)
		openPort(f, "garage-zwave", client.PortOptions{Event: func(e client.PortEvent) {
			if e.Kind == client.PortNote {
				notes <- e.Text
			}
		}})
		f.Set(func() { f.Down = true })
		f.Cut()
		if note := <-notes; note == "" {
			t.Error("the note about the outage is empty")
		}
	})
}

// TestPortManyGaps: Losses counts every gap that the owner reports, however many there are.
func TestPortManyGaps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := bridgetest.NewFixture(t, publish.Config{}, bridgetest.Zwave)
		defer f.Close()
		owners := make(chan *bridgetest.Peer, 1)
		f.Set(func() {
			f.Serve = func(conn net.Conn) {
				owner, err := f.Impostor(conn)
				if err != nil {
					t.Error(err)
				}
				owners <- owner
			}
		})
		p := openPort(f, "garage-zwave", client.PortOptions{})
		owner := <-owners

		for range 500 {
			owner.Control(session.Control{Kind: session.KindGap, Lost: 3})
			owner.Control(session.Control{Kind: session.KindLoss, Unknown: true})
			synctest.Wait()
		}
		owner.Write([]byte("after"))

		if have, err := bridgetest.ReadExactly(p, 5); err != nil || string(have) != "after" {
			t.Errorf("read %q, %v, want the data after the gaps", have, err)
		}
		if lost := p.Losses(); lost != (client.Losses{Gaps: 1000, FromDevice: 1500, Unknown: true}) {
			t.Errorf("Losses = %+v, want 1000 gaps, 1500 bytes from the device and Unknown set", lost)
		}
	})
}

// stopper is a stream that calls a function before the next Write.
type stopper struct {
	net.Conn
	before chan func()
}

func (s stopper) Write(b []byte) (int, error) {
	select {
	case do := <-s.before:
		do()
	default:
	}
	return s.Conn.Write(b)
}

// TestPortClosedInWrite: a Write whose bytes were all sent succeeds, even if the port is closed
// before it returns.
func TestPortClosedInWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := bridgetest.NewFixture(t, publish.Config{}, bridgetest.Zwave)
		defer f.Close()
		name, before := f.Device("garage-zwave").Name, make(chan func(), 1)
		c := client.New(client.Config{Sessions: &use.Config{
			Resolve: func(context.Context, string) (use.Target, error) {
				return use.Target{Owner: bridgetest.Owner, Device: name}, nil
			},
			Dial: func(context.Context, identity.NodeID) (net.Conn, error) {
				here, there := bridgetest.NewStreams(65536)
				f.Running.Go(func() { _ = f.Publisher.Serve(f.OwnerCtx, there, identity.NodeID{1}) })
				return stopper{here, before}, nil
			},
		}})
		p, err := c.OpenPort(t.Context(), name, client.PortOptions{})
		if err != nil {
			t.Fatal(err)
		}

		synctest.Wait() // otherwise a frame that follows the open could close the port before the Write
		closed := make(chan struct{})
		before <- func() {
			go func() { _ = p.Close(); close(closed) }()
			_, _ = p.Read(make([]byte, 1)) // blocks until the port is closed
		}
		if n, err := p.Write([]byte{1}); n != 1 || err != nil {
			t.Errorf("Write = %d, %v, want 1, nil", n, err)
		}
		<-closed
	})
}

// By default, opening a device displaces its current user, who gets an error that says so.
func TestPortTakenByAnother(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := bridgetest.NewFixture(t, publish.Config{}, bridgetest.Zwave)
		defer f.Close()
		first := openPort(f, "garage-zwave", client.PortOptions{})
		defer first.Close()
		second, err := f.Consumer(2, 0).Open("garage-zwave", client.PortOptions{})
		if err != nil {
			t.Fatal(err)
		}
		defer second.Close()
		_, err = first.Read(make([]byte, 1))
		if !errors.Is(err, client.Busy) || !strings.Contains(err.Error(), "another program took it") || strings.Contains(err.Error(), "out of reach") {
			t.Errorf("Read by the displaced program = %v, want a Busy error that blames another program, not an outage", err)
		}
	})
}
