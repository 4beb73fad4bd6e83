package metered_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/metered"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var shed = identity.NodeID{1}

func TestAllowance(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := metered.Allowance{Burst: 3, Every: time.Minute}
		for _, step := range []struct {
			pause time.Duration
			want  int
		}{{0, 3}, {59 * time.Second, 0}, {time.Second, 1}, {time.Hour, 3}} {
			time.Sleep(step.pause)
			taken := 0
			for taken < 10 && a.Take(shed) {
				taken++
			}
			if taken != step.want {
				t.Errorf("%d requests were allowed after %v, want %d", taken, step.pause, step.want)
			}
		}

		if !a.Take(identity.NodeID{2}) {
			t.Error("another member shares the allowance")
		}
	})
}

func TestReportsOfAPageThatReconnects(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reports, asked := metered.NewReports(), 0
		ask := func(context.Context) (client.DeviceReport, error) {
			asked++
			return client.DeviceReport{Traffic: new(client.Traffic)}, nil
		}

		lock := registry.Status{Owner: shed, OwnerAlive: true, Device: registry.Device{Name: "lock", State: registry.StateAvailable}}
		_, _ = reports.Follow(t.Context(), lock, ask)
		lock.Device.State = registry.StateInUse
		if _, _ = reports.Follow(t.Context(), lock, ask); asked != 2 {
			t.Errorf("sent %d requests for two device states, want 2", asked)
		}

		var last client.DeviceReport
		for range 30 {
			time.Sleep(time.Minute)
			last, _ = reports.Open(t.Context(), lock, ask)
		}
		if asked != 11 || time.Duration(*last.Age) != 21*time.Minute {
			t.Errorf("sent %d requests, and the last report is %v old; want 11 and 21m", asked, time.Duration(*last.Age))
		}
	})
}

func TestCachedReportSurvivesFailedRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reports, lock := metered.NewReports(), registry.Status{Owner: shed, OwnerAlive: true}
		for _, step := range []struct {
			pause, age time.Duration
			answers    bool
		}{{0, 0, true}, {time.Hour, time.Hour, false}, {10 * time.Second, time.Hour + 10*time.Second, true}, {10 * time.Second, 0, true}} {
			time.Sleep(step.pause)
			r, _ := reports.Follow(t.Context(), lock, func(context.Context) (r client.DeviceReport, _ error) {
				if step.answers {
					r.Traffic = new(client.Traffic)
				}
				return r, nil
			})
			if r.Traffic == nil || time.Duration(*r.Age) != step.age {
				t.Errorf("after %v more, the report has %v and is %v old, want %v", step.pause, r.Traffic, time.Duration(*r.Age), step.age)
			}
		}
	})
}

func TestPageThatWasOpenedWhileItsHostWasOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reports, lock, asked := metered.NewReports(), registry.Status{Owner: shed}, 0
		ask := func(context.Context) (r client.DeviceReport, _ error) {
			if asked++; lock.OwnerAlive {
				r.Traffic = new(client.Traffic)
			}
			return r, nil
		}
		_, _ = reports.Open(t.Context(), lock, ask)
		for range 5 {
			time.Sleep(time.Minute)
			_, _ = reports.Follow(t.Context(), lock, ask)
		}

		lock.OwnerAlive = true
		if r, _ := reports.Follow(t.Context(), lock, ask); r.Traffic == nil || asked != 2 {
			t.Errorf("after the host returned: sent %d requests and got %+v; want 2, and a report with traffic", asked, r)
		}
	})
}

func TestBudgetProblems(t *testing.T) {
	for name, c := range map[string]struct {
		traffic mesh.Traffic
		budget  uint64
		want    int
	}{
		"no budget":           {mesh.Traffic{Sent: 9e9, PerDay: 9e9}, 0, 0},
		"only extrapolated":   {mesh.Traffic{Sent: 1e5, Received: 1e5, PerDay: 9e7}, 6e6, 0},
		"in the first day":    {mesh.Traffic{Sent: 4e6, Received: 4e6, PerDay: 9e7}, 6e6, 1},
		"on an earlier day":   {mesh.Traffic{Sent: 9e9, PerDay: 5e6}, 6e6, 0},
		"during the last day": {mesh.Traffic{Sent: 9e9, PerDay: 7e6}, 6e6, 1},
	} {
		if have := metered.BudgetProblems(c.traffic, c.budget); len(have) != c.want {
			t.Errorf("%s: the problems are %v, want %d", name, have, c.want)
		}
	}
}

// owner is a fake owner that sends a fixed response to every OPEN, one byte at a time.
type owner struct {
	*metered.Refusals
	answer  []byte
	entry   registry.Status
	dialErr error
	dials   int
	keeps   time.Duration // delay before the response to each OPEN
}

type answering struct {
	net.Conn
	answer io.Reader
}

func (c answering) Read(p []byte) (int, error)     { return c.answer.Read(p) }
func (answering) Write(p []byte) (int, error)      { return len(p), nil }
func (answering) Close() error                     { return nil }
func (answering) SetReadDeadline(time.Time) error  { return nil }
func (answering) SetWriteDeadline(time.Time) error { return nil }

func newOwner(code session.Code) *owner {
	o := &owner{answer: session.AppendClose(nil, session.CloseError{Code: code, Text: "why"}), entry: registry.Status{Device: registry.Device{State: registry.StateInUse}}}
	o.Refusals = metered.NewRefusals(metered.RefusalsConfig{
		Entry: func(identity.NodeID, string) registry.Status { return o.entry },
		Dial: func(context.Context, identity.NodeID) (net.Conn, error) {
			o.dials++
			return answering{answer: iotest.OneByteReader(bytes.NewReader(o.answer))}, o.dialErr
		},
	})
	return o
}

var plainOpen = session.Open{Protocol: session.Protocol, Device: "lock", ID: session.ID{1}, Window: session.DefaultWindow, Kind: "pty"}

// open sends an OPEN and checks the response. It leaves the stream open.
func (o *owner) open(t testing.TB, open session.Open) (net.Conn, error) {
	t.Helper()
	frame, err := session.AppendOpen(nil, open)
	if err != nil {
		t.Fatal(err)
	}
	conn, err := o.Dial(t.Context(), shed)
	if err != nil {
		return nil, err
	}
	if _, err := conn.Write(frame); err != nil {
		return conn, err
	}
	time.Sleep(o.keeps)
	if answer, err := io.ReadAll(conn); err != nil || !bytes.Equal(answer, o.answer) {
		t.Errorf("read the response: got %q, %v; want %q", answer, err, o.answer)
	}
	return conn, nil
}

// tryFor tries to open the device every ten seconds, and returns how many attempts reached the owner.
func (o *owner) tryFor(t *testing.T, length time.Duration) int {
	before := o.dials
	for began := time.Now(); time.Since(began) < length; time.Sleep(10 * time.Second) {
		conn, _ := o.open(t, plainOpen)
		conn.Close()
	}
	return o.dials - before
}

func TestRefusalsReachTheOwnerRarely(t *testing.T) {
	for code, want := range map[session.Code]int{
		session.CodeRefused: 2, session.CodeBusy: 6, session.CodeOccupied: 6, session.CodeGone: 6, session.CodeFull: 6,
		session.CodeKicked: 360, session.CodeShuttingDown: 360,
	} {
		synctest.Test(t, func(t *testing.T) {
			o := newOwner(code)
			o.tryFor(t, 90*time.Minute)
			if have := o.tryFor(t, time.Hour); have != want {
				t.Errorf("%v: %d attempts in an hour reach the owner, want %d", code, have, want)
			}
		})
	}
}

func TestQueuedProgramGoesOnAsking(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newOwner(session.CodeBusy)
		o.keeps = 3 * time.Second
		if have := o.tryFor(t, 100*13*time.Second); have != 100 {
			t.Errorf("%d of 100 attempts reached the owner, want all", have)
		}
	})
}

func TestProgramWithAKeptPlaceAsksRarely(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newOwner(session.CodeBusy)
		o.keeps, o.answer = 3*time.Second, session.AppendClose(nil, session.CloseError{Code: session.CodeBusy, KeepsPlace: true})
		o.tryFor(t, time.Hour)
		for range 4 {
			if have := o.tryFor(t, session.PlaceKept); have < 1 || have > 2 {
				t.Errorf("%d attempts reached the owner while it kept the queue position, want 1 or 2", have)
			}
		}
	})
}

func TestRefusalCacheMisses(t *testing.T) {
	accept, err := session.AppendAccept(nil, session.Accept{Protocol: session.Protocol, ID: session.ID{2}, Window: session.DefaultWindow})
	if err != nil {
		t.Fatal(err)
	}

	for name, change := range map[string]func(*owner, *session.Open, net.Conn){
		"another device":        func(_ *owner, o *session.Open, _ net.Conn) { o.Device = "meter" },
		"take":                  func(_ *owner, o *session.Open, _ net.Conn) { o.Take = session.TakeForce },
		"a reader":              func(_ *owner, o *session.Open, _ net.Conn) { o.ReadOnly = true },
		"a claim":               func(_ *owner, o *session.Open, _ net.Conn) { o.Claim = "home/zwave" },
		"a resume":              func(_ *owner, o *session.Open, _ net.Conn) { o.Resume = true },
		"the holder's next one": func(_ *owner, o *session.Open, _ net.Conn) { o.Replaces = []session.ID{{2}} },
		"the holder has closed": func(_ *owner, _ *session.Open, holder net.Conn) { holder.Close() },
		"a new entry":           func(o *owner, _ *session.Open, _ net.Conn) { o.entry.Version.Sequence++ },
		"a free device":         func(o *owner, _ *session.Open, _ net.Conn) { o.entry.Device.State = registry.StateAvailable },
		"new rules":             func(o *owner, _ *session.Open, _ net.Conn) { o.Forget(shed) },
	} {
		synctest.Test(t, func(t *testing.T) {
			o, open := newOwner(session.CodeBusy), plainOpen
			busy := o.answer
			o.answer, open.ID = accept, session.ID{2}
			holder, _ := o.open(t, open)
			o.answer, open = busy, plainOpen
			if o.tryFor(t, 10*time.Minute); o.tryFor(t, time.Second) != 0 {
				t.Fatal("a repeated attempt reached the owner, want the cached refusal")
			}

			change(o, &open, holder)
			o.dialErr = io.ErrNoProgress
			if _, err := o.open(t, open); !errors.Is(err, o.dialErr) {
				t.Errorf("%s: the owner is not dialled: %v", name, err)
			}
		})
	}
}

// Any response from the owner must reach the consumer unchanged.
func FuzzAnswer(f *testing.F) {
	f.Add(session.AppendClose(nil, session.CloseError{Code: session.CodeBusy, Text: "held by desk"}))
	f.Add([]byte{0xff, 0xff, 0xff, 0xff})
	f.Fuzz(func(t *testing.T, answer []byte) {
		o := newOwner(session.CodeBusy)
		o.answer = answer
		conn, _ := o.open(t, plainOpen)
		conn.Close()
	})
}
