package use_test

import (
	"bytes"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/capture"
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/internal/protocol/modbus"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/problem"
)

// start starts a Use of the bus and returns it with its ModbusRecord.
func (w *busFixture) start(o use.Options) (*use.Use, *use.ModbusRecord) {
	o.Device, o.ModbusRecord = busName, new(use.ModbusRecord)
	u := use.New(new(w.Uses(1, time.Minute)), w.Logger("consumer"), new(countingSink), use.NewMemory(session.TakeNormal), o)
	u.Start(w.Ctx, &w.Running, func(error) {})
	synctest.Wait()
	return u, o.ModbusRecord
}

// tcpClient is the Modbus TCP client of all tests that need only one.
var tcpClient use.ModbusClient

// askTCP sends a request as tcpClient and returns a channel for the response.
func askTCP(u *use.Use, frame []byte) <-chan []byte {
	got := make(chan []byte, 1)
	tcpClient.Ask(u.Modbus, frame, func(answer []byte) { got <- answer })
	return got
}

// swallow discards all requests without responding.
func (w *busFixture) swallow() {
	w.Running.Go(func() {
		for _, err := w.port.ToDevice.Read(make([]byte, 256)); err == nil; _, err = w.port.ToDevice.Read(make([]byte, 256)) {
		}
	})
}

func TestModbusExceptionSaysWhetherItWasSent(t *testing.T) {
	write := request(6, 1)
	for name, test := range map[string]struct {
		before, after func(w *busFixture)
		code          byte
	}{
		"no stream":             {func(w *busFixture) { w.Set(func() { w.Down = true }); w.Cut() }, func(w *busFixture) { w.wire() }, modbus.PathUnavailable},
		"no device":             {func(w *busFixture) { w.Unplug() }, func(w *busFixture) { w.wire() }, modbus.PathUnavailable},
		"the unit is silent":    {func(*busFixture) {}, func(w *busFixture) { w.wire(write) }, modbus.NoAnswer},
		"the answer is cut off": {func(*busFixture) {}, func(w *busFixture) { w.wire(write); w.Set(func() { w.Down = true }); w.Cut() }, modbus.NoAnswer},
	} {
		t.Run(name, func(t *testing.T) {
			onBus(t, busRule(), func(t *testing.T, w *busFixture) {
				u, _ := w.start(use.Options{})
				test.before(w)
				synctest.Wait()

				began, got := time.Now(), askTCP(u, write)
				test.after(w)
				if answer := <-got; !bytes.Equal(answer, modbus.Exception(write, test.code)) || time.Since(began) > time.Second {
					t.Errorf("response = % x after %v, want exception %02x within 1s", answer, time.Since(began), test.code)
				}
			})
		})
	}
}

// A stall must be reported within a second. That is a common libmodbus timeout, and libmodbus never recovers from
// a response that arrives later.
func TestModbusClientHearsOfAStallWithinASecond(t *testing.T) {
	onBus(t, busRule(), func(t *testing.T, w *busFixture) {
		u, record := w.start(use.Options{})
		w.Running.Go(func() {
			for asked, err := bridgetest.ReadExactly(w.port.ToDevice, 8); err == nil; asked, err = bridgetest.ReadExactly(w.port.ToDevice, 8) {
				_, _ = w.port.FromDevice.Write(value(uint16(asked[3])))
			}
		})

		wants := func(what string, stall time.Duration, want []byte, within time.Duration) {
			t.Helper()
			time.Sleep(time.Second)
			w.stall(stall)
			began := time.Now()
			if got := <-askTCP(u, request(3, 1)); !bytes.Equal(got, want) || time.Since(began) > within {
				t.Errorf("%s: response = % x after %v, want % x within %v", what, got, time.Since(began), want, within)
			}
		}

		wants("no stall", 0, value(1), time.Second)
		wants("a short stall", 800*time.Millisecond, value(1), time.Second)
		wants("a long stall", 1500*time.Millisecond, modbus.Exception(request(3, 1), modbus.NoAnswer), time.Second)
		wants("a path that stays slow", 1500*time.Millisecond, value(1), 2*time.Second)
		if p := record.Problem(); !p.IsZero() {
			t.Errorf("problem after the stalls = %v, want none", p)
		}
	})
}

func TestModbusUnitZeroAnswers(t *testing.T) {
	rule := busRule()
	rule.Modbus.UnitZero = profile.UnitZeroAnswers
	onBus(t, rule, func(t *testing.T, w *busFixture) {
		u, _ := w.start(use.Options{})
		read, want := modbus.Seal([]byte{0, 3, 0, 1, 0, 1}), modbus.Seal([]byte{0, 3, 2, 0, 1})
		got := askTCP(u, read)
		w.wire(read)
		if w.says(want); !bytes.Equal(<-got, want) {
			t.Error("the client did not get the answer of unit 0")
		}
	})
}

func TestModbusReadOnlyRefusesAHiddenWrite(t *testing.T) {
	onBus(t, busRule(), func(t *testing.T, w *busFixture) {
		u, _ := w.start(use.Options{ReadOnly: true})
		hidden := modbus.Seal(append([]byte{9, 20, 8}, request(6, 1)...))
		if answer := <-askTCP(u, hidden); !bytes.Equal(answer, modbus.Exception(hidden, modbus.IllegalFunction)) {
			t.Errorf("response = % x, want an illegal function exception", answer)
		}
		if w.wire(); w.Publisher.ModbusUnits()[0].Refused != 1 {
			t.Errorf("unit counts = %+v, want one refused request", w.Publisher.ModbusUnits())
		}
	})
}

// A replaced write must not be reported as unsent, because a 0.2.0 consumer would send it again.
func TestModbusReplacedWriteIsNotReturned(t *testing.T) {
	onBus(t, busRule(), func(t *testing.T, w *busFixture) {
		old := w.DialOwner(session.Open{Device: busName, Modbus: true})
		defer old.Close()
		for i, frame := range [][]byte{request(3, 1), request(6, 2), request(6, 2)} {
			old.Control(session.Control{Kind: session.KindRequest, Number: uint64(i + 1), Replaces: uint64(i), Frame: session.ModbusFrame(frame), Millis: 900, ClockMillis: 900})
		}
		w.wire(request(3, 1))
		w.says(value(1))
		w.wire(request(6, 2))
		w.says(request(6, 2))
		w.wire()
		if told := old.Told(session.KindAnswer); len(told) != 3 || slices.ContainsFunc(told, func(c session.Control) bool { return c.Bits&session.AnswerUnsent != 0 }) {
			t.Errorf("responses = %+v, want 3, none of them marked as unsent", told)
		}
	})
}

func TestModbusStopWaitsForTheRequest(t *testing.T) {
	onBus(t, busRule(), func(t *testing.T, w *busFixture) {
		u, _ := w.start(use.Options{})
		askTCP(u, request(3, 1))
		w.wire(request(3, 1))
		began := time.Now()
		time.AfterFunc(700*time.Millisecond, func() { _, _ = w.port.FromDevice.Write(value(1)) })
		w.RestartOwner(publish.Config{})
		if took := time.Since(began); took < 700*time.Millisecond || took > 750*time.Millisecond {
			t.Errorf("the stop took %v, want it to end just after the response at 700ms", took)
		}
	})
}

func TestModbusMonitorDecodesASecondMaster(t *testing.T) {
	onBus(t, busRule(), func(t *testing.T, w *busFixture) {
		monitor := w.DialOwner(session.Open{Device: busName, ReadOnly: true, Kind: capture.SessionKind})
		defer monitor.Close()
		w.says(request(3, 12))
		w.says(value(12))
		got := monitor.Got()
		for _, want := range []string{"another master asks unit 1: read holding registers, 1 at 12", "unit 1 responded to the other master after 5ms: values 12"} {
			if !strings.Contains(got, want) {
				t.Errorf("the monitor lacks %q: %q", want, got)
			}
		}
	})
}

func TestModbusProblemsOfAProgram(t *testing.T) {
	polls := func(u *use.Use, every time.Duration, request []byte) {
		for range 24 * time.Second / every {
			_ = u.Send(request)
			time.Sleep(every)
		}
	}

	for name, test := range map[string]struct {
		play func(w *busFixture, u *use.Use)
		want problem.Code
	}{
		"a silent unit is the owner's to report": {func(w *busFixture, u *use.Use) { polls(u, 1500*time.Millisecond, request(3, 1)) }, ""},
		"it waits less than the deadline":        {func(w *busFixture, u *use.Use) { polls(u, 500*time.Millisecond, request(3, 1)) }, problem.ModbusImpatient},
		"it speaks ASCII":                        {func(w *busFixture, u *use.Use) { polls(u, 1500*time.Millisecond, []byte(":010300000001FB\r\n")) }, problem.ModbusNotServed},
		"an answer after the deadline": {func(w *busFixture, u *use.Use) {
			_ = u.Send(request(3, 1))
			time.Sleep(950 * time.Millisecond)
			w.says(value(1))
		}, problem.ModbusAnswerLate},
	} {
		t.Run(name, func(t *testing.T) {
			onBus(t, busRule(), func(t *testing.T, w *busFixture) {
				u, record := w.start(use.Options{})
				w.swallow()
				test.play(w, u)

				now := record.Problem()
				if time.Sleep(61 * time.Second); now.Code != test.want || !record.Problem().IsZero() {
					t.Errorf("problem = %v, and %v a minute later; want %q and then none", now, record.Problem(), test.want)
				}
			})
		})
	}
}

func TestModbusBusThatNeverAnswers(t *testing.T) {
	onBus(t, busRule(), func(t *testing.T, w *busFixture) {
		p := w.program(client.PortOptions{})
		w.swallow()
		_ = p.SetLine(line.Settings{Baud: 9600, DataBits: 8}.WithFrameOf(line.Default()))
		for range 10 {
			_, _ = p.Write(request(3, 1))
			time.Sleep(1500 * time.Millisecond)
		}
		if all := w.Publisher.Diagnose(); len(all) != 1 || all[0].Code != problem.ModbusNoAnswers || !strings.Contains(all[0].Next, "line: 9600n81") {
			t.Errorf("problems = %+v, want ModbusNoAnswers with the advice line: 9600n81", all)
		}
	})
}

func TestModbusUnitThatSleeps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		events := make(chan string, 16)
		w := &busFixture{Fixture: bridgetest.NewFixture(t, publish.Config{
			Policy: profile.Policy{Rules: []profile.Rule{busRule()}}, Report: func(i use.Incident) { events <- i.Text },
		}, bridgetest.Zwave)}
		defer w.Close()
		w.port = w.Port(bridgetest.Zwave.Path)
		u, record := w.start(use.Options{})
		w.swallow()

		askTCP(u, request(3, 1))
		synctest.Wait()
		w.says(value(1))
		for range 40 {
			<-askTCP(u, request(3, 1))
		}

		if all := w.Publisher.Diagnose(); len(all) != 1 || !all[0].Code.IsNote() {
			t.Errorf("owner's problems = %+v, want one note", all)
		}
		if got := record.Problem(); !got.IsZero() {
			t.Errorf("consumer's problem = %v, want none", got)
		}
		if len(events) != 1 {
			t.Errorf("got %d events, want 1", len(events))
		} else if got, want := <-events, "unit 1 stopped responding"; got != want {
			t.Errorf("event = %q, want %q", got, want)
		}
	})
}
