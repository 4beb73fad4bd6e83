package client_test

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/identity"
)

func boardConfig(busy profile.Busy) publish.Config {
	rule := profile.Rule{Name: "board", Match: profile.Match{Path: bridgetest.Pinned.Path}, Busy: busy}
	return publish.Config{Policy: profile.Policy{Rules: []profile.Rule{rule}}}
}

// withBusyBoard runs a test in which node 1 has the device "board" open.
func withBusyBoard(t *testing.T, busy profile.Busy, test func(*testing.T, *bridgetest.Fixture, *client.Port)) {
	synctest.Test(t, func(t *testing.T) {
		f := bridgetest.NewFixture(t, boardConfig(busy), bridgetest.Pinned)
		defer f.Close()
		test(t, f, openPort(f, "board", client.PortOptions{}))
	})
}

// waitingJob is a background call to OpenPort with Wait set. Receive from done before reading the other fields.
type waitingJob struct {
	done    chan error
	port    *client.Port
	reasons []string
}

func startJob(f *bridgetest.Fixture, node byte) *waitingJob {
	j, n := &waitingJob{done: make(chan error, 1)}, f.Consumer(node, 0)
	go func() {
		var err error
		j.port, err = n.Open("board", client.PortOptions{Wait: true, Event: func(e client.PortEvent) {
			if e.Kind == client.PortWaiting {
				j.reasons = append(j.reasons, e.Text)
			}
		}})
		j.done <- err
	}()
	return j
}

func TestWaitNeverTakes(t *testing.T) {
	for _, busy := range []profile.Busy{profile.BusyKick, profile.BusyRefuse, profile.BusyWait} {
		withBusyBoard(t, busy, func(t *testing.T, f *bridgetest.Fixture, holder *client.Port) {
			held, job := holder.Status().Session, startJob(f, 2)
			time.Sleep(5 * time.Minute)
			if len(job.done) > 0 || holder.Status().Session != held {
				t.Fatalf("%s: the job did not wait; the holder has %+v", busy, holder.Status())
			}
			holder.Close()
			freed := time.Now()
			if err := <-job.done; err != nil || time.Since(freed) > 2*time.Second {
				t.Errorf("%s: open = %v after %v, want success within 2s", busy, err, time.Since(freed))
			}
			if len(job.reasons) != 1 || !strings.Contains(job.reasons[0], "held by ") {
				t.Errorf("%s: reasons for waiting = %q, want one that names the holder", busy, job.reasons)
			}
		})
	}
}

func TestWaitKeepsItsPlace(t *testing.T) {
	withBusyBoard(t, profile.BusyWait, func(t *testing.T, f *bridgetest.Fixture, holder *client.Port) {
		var jobs []*waitingJob
		for n := range byte(5) {
			jobs = append(jobs, startJob(f, 2+n))
			time.Sleep(20 * time.Second)
		}
		for i, job := range jobs {
			holder.Close()
			time.Sleep(20 * time.Second)
			if len(job.done) == 0 || <-job.done != nil {
				t.Fatalf("job %d did not get its turn", i)
			}
			holder = job.port
		}
	})
}

func TestWaitOutlastsOnlyShortOutages(t *testing.T) {
	withBusyBoard(t, profile.BusyKick, func(t *testing.T, f *bridgetest.Fixture, _ *client.Port) {
		job := startJob(f, 2)
		time.Sleep(time.Minute)
		f.Unplug()
		time.Sleep(5 * time.Second)
		f.Plug(bridgetest.Pinned)
		time.Sleep(time.Minute)
		if len(job.done) > 0 {
			t.Fatalf("a reset of the board ended the wait: %v", <-job.done)
		}
		f.Unplug()
		if err := <-job.done; !errors.Is(err, client.Away) {
			t.Errorf("open after a permanent unplug = %v, want Away", err)
		}
	})
}

func TestWaitLetsTheUserReconnectFirst(t *testing.T) {
	for outage := 3 * time.Second; outage < 12*time.Second; outage += time.Second {
		withBusyBoard(t, profile.BusyWait, func(t *testing.T, f *bridgetest.Fixture, holder *client.Port) {
			job := startJob(f, 2)
			time.Sleep(time.Minute)
			f.Set(func() { f.Down = true })
			f.RestartOwner(boardConfig(profile.BusyWait))
			time.Sleep(outage)
			f.Set(func() { f.Down = false })
			time.Sleep(time.Minute)
			if len(job.done) > 0 {
				t.Fatalf("an outage of %v ended the wait: %v", outage, <-job.done)
			}
			holder.Close()
			if err := <-job.done; err != nil {
				t.Error(err)
			}
		})
	}
}

func TestJobEndsWhenItLosesItsTurn(t *testing.T) {
	for _, busy := range []profile.Busy{profile.BusyKick, profile.BusyRefuse, profile.BusyWait} {
		for cause, happen := range map[string]func(*bridgetest.Fixture){
			"taken":   func(*bridgetest.Fixture) {},
			"restart": func(f *bridgetest.Fixture) { f.RestartOwner(boardConfig(busy)) },
			"power cut": func(f *bridgetest.Fixture) {
				f.Set(func() { f.Down = true })
				f.Cut()
				f.RestartOwner(boardConfig(busy))
				f.Set(func() { f.Down = false })
			},
		} {
			withBusyBoard(t, busy, func(t *testing.T, f *bridgetest.Fixture, holder *client.Port) {
				holder.Close()
				job := startJob(f, 2)
				if err := <-job.done; err != nil {
					t.Fatal(err)
				}

				happen(f)
				other := openPort(f, "board", client.PortOptions{Take: client.TakeForce})
				time.Sleep(5 * time.Second)
				other.Close()

				if _, err := job.port.Write([]byte("late")); !errors.Is(err, client.Busy) && !errors.Is(err, client.Kicked) {
					t.Errorf("%s, %s: Write after another job's turn = %v, want Busy or Kicked", busy, cause, err)
				}
			})
		}
	}
}

// unheardClose wraps the owner's end of a stream so that the consumer never sees it close, as in an outage.
type unheardClose struct{ net.Conn }

func (c unheardClose) Close() error { return c.SetDeadline(time.Unix(1, 0)) }

// A job whose session has expired must fail even if the device is free, because another job may have used the
// device in the meantime.
func TestJobGetsNoSessionAfterItsOwnHasExpired(t *testing.T) {
	for cause, interrupt := range map[string]func(*bridgetest.Fixture) (end func()){
		"outage": func(f *bridgetest.Fixture) func() {
			f.Set(func() { f.Silent = true })
			f.Freeze()
			f.Port(bridgetest.Pinned.Path).FromDevice.Write([]byte("makes the owner notice the outage at once"))
			return func() {
				f.Set(func() { f.Silent = false })
				f.Cut()
			}
		},
		"unplug": func(f *bridgetest.Fixture) func() {
			f.Unplug()
			return func() { f.Plug(bridgetest.Pinned) }
		},
	} {
		withBusyBoard(t, profile.BusyWait, func(t *testing.T, f *bridgetest.Fixture, holder *client.Port) {
			holder.Close()
			f.Set(func() {
				f.Serve = func(conn net.Conn) { _ = f.Publisher.Serve(f.OwnerCtx, unheardClose{conn}, identity.NodeID{2}) }
			})
			job := startJob(f, 2)
			if err := <-job.done; err != nil {
				t.Fatal(err)
			}

			time.Sleep(time.Second)
			end := interrupt(f)
			time.Sleep(20 * time.Second)
			end()
			time.Sleep(5 * time.Second)

			_, err := job.port.Write([]byte("late"))
			if !errors.Is(err, client.Away) || !strings.Contains(err.Error(), use.ErrTurnLost.Error()) {
				t.Errorf("%s: the write returned %v, want %v", cause, err, use.ErrTurnLost)
			}
			if sessions := f.Publisher.Sessions(); len(sessions) > 0 {
				t.Errorf("%s: the owner still has the sessions %+v", cause, sessions)
			}
		})
	}
}

func TestLoneJobSurvivesShortInterruptions(t *testing.T) {
	for cause, interrupt := range map[string]func(*bridgetest.Fixture){
		"restart": func(f *bridgetest.Fixture) { f.RestartOwner(boardConfig(profile.BusyWait)) },
		"power cut": func(f *bridgetest.Fixture) {
			f.Cut()
			f.RestartOwner(boardConfig(profile.BusyWait))
		},
		"outage": func(f *bridgetest.Fixture) {
			f.Cut()
			time.Sleep(9 * time.Second)
		},
	} {
		for idle := time.Second; idle < 12*time.Second; idle += 4 * time.Second {
			withBusyBoard(t, profile.BusyWait, func(t *testing.T, f *bridgetest.Fixture, holder *client.Port) {
				holder.Close()
				job := startJob(f, 2)
				if err := <-job.done; err != nil {
					t.Fatal(err)
				}

				time.Sleep(idle)
				f.Set(func() { f.Down = true })
				interrupt(f)
				time.Sleep(2 * time.Second)
				f.Set(func() { f.Down = false })
				time.Sleep(5 * time.Second)

				if _, err := job.port.Write([]byte("next")); err != nil || job.port.Status().Session == (session.ID{}) {
					t.Errorf("%s after %v of idling: Write = %v with status %+v, want success and a session", cause, idle, err, job.port.Status())
				}
			})
		}
	}
}

func TestWaitEnds(t *testing.T) {
	withBusyBoard(t, profile.BusyWait, func(t *testing.T, f *bridgetest.Fixture, _ *client.Port) {
		for _, test := range []struct {
			device  string
			options client.PortOptions
			want    error
			after   time.Duration
		}{
			{"board", client.PortOptions{}, client.Busy, 3 * time.Second},
			{"board", client.PortOptions{Wait: true}, context.DeadlineExceeded, time.Minute},
			{"board", client.PortOptions{Wait: true, Take: client.TakeForce}, client.Invalid, 0},
			{"typo", client.PortOptions{Wait: true}, client.NotFound, 0},
		} {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			began := time.Now()
			_, err := f.Consumer(2, 0).Client.OpenPort(ctx, test.device, test.options)
			cancel()

			if !errors.Is(err, test.want) || time.Since(began).Round(time.Second) != test.after {
				t.Errorf("OpenPort(%q, %+v) = %v after %v, want %v after %v", test.device, test.options, err, time.Since(began), test.want, test.after)
			}
		}
	})
}

// If an attachment's hold time expires while it is queued for the device, the error is always CodeBusy, whatever
// the timing.
func TestHoldExpiryInQueueIsBusy(t *testing.T) {
	withBusyBoard(t, profile.BusyWait, func(t *testing.T, f *bridgetest.Fixture, _ *client.Port) {
		for hold := 12 * time.Second; hold < 18*time.Second; hold += time.Second / 2 {
			config := f.Uses(2, hold)
			u := use.New(&config, slog.New(slog.DiscardHandler), nil, use.NewMemory(session.TakeNormal), use.Options{Device: "board", Kind: "pty"})
			var workers sync.WaitGroup
			u.Start(t.Context(), &workers, func(err error) {
				if !errors.Is(err, session.CodeBusy) {
					t.Errorf("hold %v: got %v, want CodeBusy", hold, err)
				}
			})
			workers.Wait()
		}
	})
}

// A restarted owner gives the device to a second program, and the first has to wait. Data that the first writes
// while waiting must be dropped.
func TestWriteDuringAnotherTurnIsNotDeliveredLate(t *testing.T) {
	withBusyBoard(t, profile.BusyWait, func(t *testing.T, f *bridgetest.Fixture, first *client.Port) {
		f.Set(func() { f.Down = true })
		f.Cut()
		f.RestartOwner(boardConfig(profile.BusyWait))
		f.Set(func() { f.Down = false })

		other := openPort(f, "board", client.PortOptions{Take: client.TakeForce})
		time.Sleep(2 * time.Second)
		if _, err := first.Write([]byte("late")); err != nil {
			t.Fatal(err)
		}
		time.Sleep(7 * time.Second)

		other.Close()
		time.Sleep(2 * time.Second)
		if _, err := first.Write([]byte("next")); err != nil {
			t.Fatal(err)
		}
		if got, err := bridgetest.ReadExactly(f.Port(bridgetest.Pinned.Path).ToDevice, 4); string(got) != "next" {
			t.Errorf("the device got %q, %v, want next", got, err)
		}
	})
}
